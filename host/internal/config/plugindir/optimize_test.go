package plugindir_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

func TestOptimizeReachesTheEngine(t *testing.T) {
	for text, off := range map[string]bool{
		"":                            false,
		"limits.optimize = false":     true,
		"handlers.h.optimize = false": true,
		"limits.optimize = false\nhandlers.h.optimize = true": false,
	} {
		c, err := config.Parse("config.toml", []byte("brokers.b.driver = 'memory'\nqueues.q.broker = 'b'\n"+text),
			func(string) (string, bool) { return "", false }, []*drivers.Kind{&memdriver.Kind})
		if err != nil {
			t.Fatal(err)
		}
		h, err := c.Handler("h", nil)
		if got := plugindir.EngineConfig(h).NoOptimize; got != off || err != nil {
			t.Errorf("%q: NoOptimize is %v, %v", text, got, err)
		}
	}
}
