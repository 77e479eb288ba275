package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/ledger"
)

// socketPath returns the path of the socket where a running host listens for commands.
func socketPath(data string) string { return filepath.Join(data, "guesthand.sock") }

// connect returns the service that carries out a command: the host at --host, or the host that runs on the
// configured data directory. If none runs there, the command opens the brokers itself, which needs the
// whole configuration. The caller must call done.
func (g *globals) connect(ctx context.Context) (s host.Service, done func(), err error) {
	if g.service != nil {
		return g.service, func() {}, nil
	}
	if g.host != "" {
		token, err := config.Getenv("GUESTHAND_TOKEN", g.tokenDirs...)
		if err != nil {
			return nil, nil, fail(exitUsage, "", err)
		}
		c, err := admin.NewClient(g.host, token)
		if err != nil {
			return nil, nil, fail(exitUsage, "", err)
		}
		return c, func() {}, nil
	}
	file, err := config.Find(g.inProject().config)
	if err != nil {
		return nil, nil, fail(exitUsage, "name a file with -c FILE, or a running host with "+hostFlag, err)
	}
	data, err := config.DataDir(file)
	if err != nil {
		return nil, nil, fail(exitUsage, "set `data` to the running host's directory, or name the host with "+hostFlag, err)
	}
	client, err := admin.DialSocket(ctx, socketPath(data))
	switch {
	case err == nil:
		return client, func() {}, nil
	case errors.Is(err, fs.ErrPermission):
		return nil, nil, fail(exitUnreachable,
			"run this as the host's own user (sudo -u USER guesthand ...), or name the host with "+hostFlag, err)
	}
	c, err := config.Load(file, kinds)
	if err != nil {
		return nil, nil, fail(exitUsage, "no host runs on "+data+", so the command opens the brokers itself and needs "+
			"the whole configuration; to use a host elsewhere, name it with "+hostFlag, err)
	}
	return local(ctx, c)
}

// hostFlag is an example of --host, for hints.
const hostFlag = "--host http://127.0.0.1:7070"

// local opens the brokers and the ledger for one command, if no host runs.
func local(ctx context.Context, c *config.Config) (host.Service, func(), error) {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	brokers := host.NewBrokers(c, drivers.OpenOptions{Worker: host.WorkerName(), Logger: log, Visit: true}, drivers.QueueOptions{SendOnly: true})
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
	return ledger.Open(ctx, ledger.Options{Path: c.Ledger.Path, ReadOnly: true, Logger: log})
}
