package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
)

// overviewEvery is the interval at which a second client reads the overview, as a monitoring script would.
const overviewEvery = time.Second

// openPage serves the host's API and reads it like an open dashboard. closed ends that.
func openPage(ctx context.Context, h *host.Host) (closed func(), err error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("page: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	base := "http://" + l.Addr().String()
	var reading sync.WaitGroup
	reading.Go(func() { _ = admin.NewServer(h, config.Admin{}, slog.New(slog.DiscardHandler)).Serve(ctx, l) })
	reading.Go(func() { _ = readAll(ctx, base+"/v1/live") }) // ends with ctx
	reading.Go(func() {
		tick := time.NewTicker(overviewEvery)
		defer tick.Stop()
		for ctx.Err() == nil {
			_ = readAll(ctx, base+"/v1/overview")
			select {
			case <-ctx.Done():
			case <-tick.C:
			}
		}
	})
	return func() {
		cancel()
		reading.Wait()
	}, nil
}

func readAll(ctx context.Context, url string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, res.Body)
	return errors.Join(err, res.Body.Close())
}
