package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// SocketPath returns the path of the socket where a running host listens for commands.
func SocketPath(data string) string { return filepath.Join(data, "guesthand.sock") }

// Connect returns the service that carries out a command: the host at --host, or the host that runs on the
// configured data directory. If none runs there, the command opens the brokers itself, which needs the
// whole configuration. The caller must call done.
func (g *Globals) Connect(ctx context.Context) (s host.Service, done func(), err error) {
	if g.Service != nil {
		return g.Service, func() {}, nil
	}
	if g.Host != "" {
		token, err := config.Getenv("GUESTHAND_TOKEN", g.TokenDirs...)
		if err != nil {
			return nil, nil, Fail(ExitUsage, "", err)
		}
		c, err := admin.NewClient(g.Host, token)
		if err != nil {
			return nil, nil, Fail(ExitUsage, "", err)
		}
		return c, func() {}, nil
	}
	file, err := g.find()
	if err != nil {
		return nil, nil, Fail(ExitUsage, "name a file with -c FILE, or a running host with "+HostExample+" or "+EnvURL, err)
	}
	data, err := config.DataDir(file)
	if err != nil {
		return nil, nil, Fail(ExitUsage, "set `data` to the running host's directory, or name the host with "+HostExample, err)
	}
	client, err := DialHost(ctx, data)
	switch {
	case err == nil:
		return client, func() {}, nil
	case errors.Is(err, fs.ErrPermission):
		return nil, nil, Fail(ExitUnreachable,
			"run this as the host's own user (sudo -u USER guesthand ...), or name the host with "+HostExample, err)
	}
	if err := g.RefuseProject(); err != nil {
		return nil, nil, err
	}
	c, err := config.Load(file, g.Kinds())
	if err != nil {
		return nil, nil, Fail(ExitUsage, "no host runs on "+data+", so the command opens the brokers itself and needs "+
			"the whole configuration; to use a host elsewhere, name it with "+HostExample, err)
	}
	return local(ctx, c)
}

// Connected returns a cobra.Command.RunE that calls run with the service of Connect.
func (g *Globals) Connected(run func(*cobra.Command, []string, host.Service) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		s, done, err := g.Connect(c.Context())
		if err != nil {
			return err
		}
		defer done()
		return run(c, args, s)
	}
}

// RunningHost is Connect for a command that needs a running host.
func (g *Globals) RunningHost(ctx context.Context) (*admin.Client, error) {
	s, done, err := g.Connect(ctx)
	if err != nil {
		return nil, err
	}
	if client, running := s.(*admin.Client); running { // a client has nothing to close
		return client, nil
	}
	done()
	return nil, Fail(ExitUnreachable, "start one with guesthand run, or name it with "+HostExample,
		errors.New("no host is running here"))
}

// HostExample is an example of --host, for hints.
const HostExample = "--host http://127.0.0.1:7070"

// commandFetch bounds the dead letters that a command holds at a time if no host runs. It may run in the host's small container.
const commandFetch = 8 << 20

// local opens the brokers and the ledger for one command, if no host runs.
func local(ctx context.Context, c *config.Config) (host.Service, func(), error) {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	brokers := host.NewBrokers(c, drivers.OpenOptions{Worker: host.WorkerName(), Logger: log, Visit: true},
		drivers.QueueOptions{SendOnly: true, FetchBytes: commandFetch})
	l, err := readLedger(ctx, c, log)
	if err != nil {
		return nil, nil, err
	}
	o := host.NewOperations(c, brokers, l)
	return o, func() {
		ctx := context.WithoutCancel(ctx)
		o.Close()
		if err := errors.Join(brokers.Close(ctx), l.Close(ctx)); err != nil {
			fmt.Fprintf(os.Stderr, "guesthand: close: %v\n", err)
		}
	}, nil
}

// readLedger opens the ledger for reading. It returns nil if there is no ledger.
func readLedger(ctx context.Context, c *config.Config, log *slog.Logger) (*ledger.Ledger, error) {
	if c.Ledger.Driver == "none" {
		return nil, nil
	}
	if _, err := os.Stat(c.Ledger.Path); err != nil {
		return nil, nil
	}
	l, err := ledger.Open(ctx, ledger.Options{Path: c.Ledger.Path, ReadOnly: true, Logger: log})
	if errors.Is(err, ledger.ErrEmpty) {
		return nil, nil
	}
	return l, err
}
