package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
)

// The flag of bench wins over a module's own default.
func TestBenchInstancesFlagIsNotAuto(t *testing.T) {
	g := configured(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\n[handlers.job]\n")
	for flag, auto := range map[string]bool{"": true, "fresh": false} {
		c, err := benchConfig(g, flags{broker: "memory", instances: flag}, &plan{queue: "bench", job: "job"})
		var r config.Resolved
		if err == nil {
			r, err = c.Resolve("job", nil)
		}
		if err != nil || r.AutoInstances != auto {
			t.Errorf("--instances %q: auto is %v, %v", flag, r.AutoInstances, err)
		}
	}
}

// The benchmark refuses a queue that holds messages, and leaves it unchanged.
func TestBenchRefusesAQueueInUse(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	g := configured(t, fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n[queues.bench-taken]\nbroker = \"b\"\n", server.URL))
	s, done, err := g.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	sent, err := s.Send(t.Context(), "bench-taken", []drivers.Message{{Job: "sum"}})
	if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
		t.Fatal(err)
	}
	b, err := planBench(t.Context(), g, flags{broker: "embedded", queue: "bench-taken", size: "1KiB", span: "1s", count: 10}, func(string) bool { return false })
	if err != nil {
		t.Fatal(err)
	}
	q := b.config.Queues[b.queue]
	q.Name = "bench-taken"
	b.queue = q.Name
	clear(b.config.Queues)
	b.config.Queues[q.Name] = q
	if _, err := b.run(context.Background()); err == nil || !strings.Contains(err.Error(), "holds 1 messages") {
		t.Errorf("got %v", err)
	}
	if all, err := s.Queues(t.Context()); err != nil || len(all) != 1 || all[0].Depth != 1 {
		t.Errorf("%+v, %v", all, err)
	}
}

// configured returns the flags of a command that has this configuration.
func configured(t *testing.T, text string) *cli.Globals {
	t.Helper()
	file := filepath.Join(t.TempDir(), "config.toml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return &cli.Globals{Config: file}
}
