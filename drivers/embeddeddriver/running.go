package embeddeddriver

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

const (
	// maxRestart is the longest break between two restarts. The break doubles from restartFirst while they do not help.
	restartFirst = 250 * time.Millisecond
	maxRestart   = time.Minute
)

// running is the server of a store. A server keeps a stream's first failure to write for ever, even that of a disk
// that was full for a moment. So running replaces it by a new one. Clients reconnect, as to any other server.
type running struct {
	atomic.Pointer[server.Server]
	store *disk
	log   *slog.Logger
	// start starts a server, and returns the channel that gets its first failure to write.
	start func(context.Context) (<-chan string, error)

	broken   atomic.Pointer[string] // why the server must be replaced, or nil; written by watch
	end      context.CancelFunc
	watching sync.WaitGroup
}

// run starts the server of a store. n is nil for a single host. ctx bounds only the first start. prepare is
// called before each start.
func run(ctx context.Context, o Options, secret string, n *node, store *disk, prepare func()) (*running, error) {
	r := &running{store: store, log: o.Logger}
	r.start = func(ctx context.Context) (<-chan string, error) {
		prepare()
		failed := make(chan string, 1)
		s, err := startServer(ctx, o, secret, n, store, failed)
		if err == nil {
			r.Store(s)
		}
		return failed, err
	}
	failed, err := r.start(ctx)
	if err != nil {
		return nil, err
	}
	ctx, r.end = context.WithCancel(context.WithoutCancel(ctx))
	r.watching.Go(func() { r.watch(ctx, failed) })
	r.watching.Go(func() { r.unpinCaches(ctx) })
	return r, nil
}

// InProcessConn implements nats.InProcessConnProvider.
func (r *running) InProcessConn() (net.Conn, error) { return r.Load().InProcessConn() }

// failure returns an error while the server waits to be replaced.
func (r *running) failure() error {
	if why := r.broken.Load(); why != nil {
		return fmt.Errorf("the broker could not write to %s, and restarts when the disk has room: %s", r.store.dir, *why)
	}
	return nil
}

// watch replaces each server that has failed to write, until ctx ends.
func (r *running) watch(ctx context.Context, failed <-chan string) {
	for rest := restartFirst; ; {
		began := time.Now()
		select {
		case <-ctx.Done():
			return
		case why := <-failed:
			r.broken.Store(&why)
		}
		if time.Since(began) > maxRestart {
			rest = restartFirst
		}
		for r.broken.Load() != nil {
			for connect.Sleep(ctx, rest); ctx.Err() == nil && !r.store.writable(); {
				connect.Sleep(ctx, restartFirst)
			}
			if ctx.Err() != nil {
				return
			}
			rest = min(2*rest, maxRestart)
			failed = r.restart(ctx)
		}
	}
}

func (r *running) restart(ctx context.Context) (failed <-chan string) {
	r.log.Warn("restarting the embedded broker after a failed write", slog.String("error", *r.broken.Load()))
	r.shutDown()
	failed, err := r.start(ctx)
	if err != nil {
		why := err.Error()
		r.broken.Store(&why)
		return nil
	}
	r.broken.Store(nil)
	return failed
}

func (r *running) shutDown() {
	r.Load().Shutdown()
	r.Load().WaitForShutdown()
}

// stop ends the server for good.
func (r *running) stop() {
	r.end()
	r.watching.Wait()
	r.shutDown()
}
