// Package serve is the command run. It ties a host to its process: signals, the log, listeners and systemd.
package serve

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/features/pending"
	routes "github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// LockWait is how long run waits for the embedded broker's directory while another host is stopping.
const LockWait = 10 * time.Second

// stopBudget is the time that a stop may take after the drain: 30 s for settling and 30 s for closing.
const stopBudget = time.Minute

// NewRun returns the command `run`.
func NewRun(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use: "run", Short: "Run the host", Args: cobra.NoArgs,
		Long: "Run the host. On the first SIGINT or SIGTERM, it stops receiving messages and waits for running\n" +
			"handlers, at most for the time `drain`. The second signal ends it at once. `guesthand reload` or\n" +
			"SIGHUP makes it read the configuration again.\n\n" +
			"The exit status is 78 if the configuration is wrong, and 3 if a broker cannot be reached.",
		RunE: func(c *cobra.Command, _ []string) error {
			err := run(c.Context(), g)
			if code, hint := cli.Classify(err); err != nil && code == cli.ExitUsage {
				return cli.Fail(cli.ExitConfig, hint, err)
			}
			return err
		},
	}
}

// run runs the host until a signal stops it. early is the command's context, which also ends with such a signal.
func run(early context.Context, g *cli.Globals) error {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	if early.Err() != nil { // the signal came before Notify
		return nil
	}
	c, err := g.Load()
	if err != nil {
		return err
	}
	defer SpareCollector(c.Memory)()
	level := new(slog.LevelVar)
	log := newLogger(c.Log, level)
	logWarnings(log, c)
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	reload := make(chan struct{}, 1)
	go onSignals(ctx, stop, signals, reload, log)

	started := cli.AnnounceStart(ctx, c.Data)
	defer started()
	h, err := host.New(ctx, host.Options{Config: c, Logger: log, LockWait: LockWait, Version: g.Version,
		Compiler: cli.CompilerProcess, OtherCacheDir: cli.UserCacheDir()})
	switch {
	case err != nil && ctx.Err() != nil:
		log.Info("stopped during the start", "error", err)
		return nil
	case err != nil:
		return err
	}
	feature.Of[pending.Watch](h.Features()).Compare(func() (*config.Config, error) { return config.Load(c.File, g.Kinds()) })
	n := openNotifier(log)
	defer n.close()
	api := admin.NewServer(h, c.Admin, log)
	r := &reloader{load: g.Load, host: h, api: api, notifier: n, log: log, level: level, asked: make(chan chan reloadOutcome),
		stopped: ctx.Done()}
	var reloading sync.WaitGroup
	reloading.Go(func() { r.run(ctx, reload) })
	api.OnReload(r.ask)
	listeners, err := listen(ctx, c, log)
	started()
	if err == nil {
		err = serve(ctx, stop, listeners, h, api, n)
	}
	stop()
	reloading.Wait()
	if err = errors.Join(err, h.Close(context.WithoutCancel(ctx))); err == nil {
		log.Info("stopped")
	}
	return err
}

// serve runs the host and its API until ctx ends and the host has drained. The API keeps answering
// during the drain.
func serve(ctx context.Context, stop context.CancelFunc, listeners []net.Listener, h *host.Host, api *admin.Server, n *notifier) error {
	apiCtx, endAPI := context.WithCancel(context.WithoutCancel(ctx))
	var serving sync.WaitGroup
	var apiErr error
	serving.Go(func() {
		apiErr = api.Serve(apiCtx, listeners...)
		if apiErr != nil {
			stop()
		}
	})
	serving.Go(func() { n.feed(apiCtx, h.Alive) })
	n.ready()
	serving.Go(func() {
		<-ctx.Done()
		n.stopping(h.Config().Drain + stopBudget)
	})
	err := h.Run(ctx)
	stop()
	endAPI()
	serving.Wait()
	return errors.Join(err, apiErr)
}

func listen(ctx context.Context, c *config.Config, log *slog.Logger) (listeners []net.Listener, err error) {
	socket, err := admin.ListenSocket(ctx, cli.SocketPath(c.Data))
	if err != nil {
		return nil, cli.Fail(cli.ExitNotFine, "", err)
	}
	listeners = append(listeners, socket)
	defer func() {
		for i := 0; err != nil && i < len(listeners); i++ {
			err = errors.Join(err, listeners[i].Close())
		}
	}()
	if c.Admin.Listen != "" {
		l, url, err := listenTCP(ctx, c.Admin, "listen", c.Admin.Listen, log)
		if err != nil {
			return listeners, err
		}
		log.Info("serving the dashboard and the API", "address", url)
		listeners = append(listeners, l)
	}
	if c.Admin.WebhookListen != "" {
		l, url, err := listenTCP(ctx, c.Admin, "webhook_listen", c.Admin.WebhookListen, log)
		if err != nil {
			return listeners, err
		}
		log.Info("serving the webhooks", "address", url)
		listeners = append(listeners, routes.WebhookListener{Listener: l})
	}
	return listeners, nil
}

// listenTCP listens on the address that a key of [admin] has.
func listenTCP(ctx context.Context, a config.Admin, key, address string, log *slog.Logger) (l net.Listener, url string, err error) {
	var lc net.ListenConfig
	if l, err = lc.Listen(ctx, "tcp", address); err != nil {
		return nil, "", cli.Fail(cli.ExitNotFine, "set [admin] "+key+` to a free address, or to "none"`, fmt.Errorf("admin: %w", err))
	}
	l = admin.LimitConnections(l)
	if a.Cert == "" {
		return l, "http://" + l.Addr().String(), nil
	}
	pair, err := admin.OpenKeyPair(a.Cert, a.Key, log)
	if err != nil {
		return nil, "", errors.Join(cli.Fail(cli.ExitUsage, "", fmt.Errorf("admin: %w", err)), l.Close())
	}
	secure := &tls.Config{GetCertificate: pair.Get, MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}
	return tls.NewListener(l, secure), "https://" + l.Addr().String(), nil
}

// SameSignal is the time after the first signal in which further signals count as the same one.
// timeout(1) and other supervisors signal the process, and then its whole group.
const SameSignal = 200 * time.Millisecond

// onSignals stops the host on the first signal, ends the process on the second, and requests a reload on
// SIGHUP. It must never block, so that the second signal always works.
func onSignals(ctx context.Context, stop context.CancelFunc, signals <-chan os.Signal, reload chan<- struct{}, log *slog.Logger) {
	var first time.Time
	for s := range signals {
		switch {
		case s == syscall.SIGHUP:
			chans.Ring(reload)
		case ctx.Err() == nil:
			first = time.Now()
			log.Info("stopping; another signal ends the process at once", "signal", s.String())
			stop()
		case time.Since(first) < SameSignal:
		default:
			log.Warn("second signal, ending the process now", "signal", s.String())
			os.Exit(128 + int(s.(syscall.Signal)))
		}
	}
}

// logWarnings logs what `check` would warn of in a configuration.
func logWarnings(log *slog.Logger, c *config.Config) {
	for _, w := range c.Warnings {
		log.Warn(w.Text, "key", w.Key)
	}
}
