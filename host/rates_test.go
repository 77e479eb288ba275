package host_test

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestRateSurvivesARestart(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+"[handlers.rare]\nlimits = [{ rate = \"1/h\" }]\n")
	hosttest.Install(t, filepath.Join(r.dir, "plugins"), "rare", hosttest.Noop(t))
	c := r.parseOnDisk()
	live := func(work func(*running)) {
		h, err := host.New(t.Context(), host.Options{Config: c, Logger: slog.New(slog.NewTextHandler(r.logs, nil))})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- h.Run(ctx) }()
		r.watch(ctx, h)
		defer func() {
			cancel()
			if err := errors.Join(<-done, h.Close(context.Background())); err != nil {
				t.Error(err)
			}
		}()
		work(&running{Host: h, t: t})
	}
	live(func(h *running) { h.end(h.send("rare", "")) })
	live(func(h *running) {
		h.send("rare", "")
		awaitLimited(t, h, 1)
	})
}
