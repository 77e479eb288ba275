package pending

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// The clock of synctest stands still, so no comparison is reused.
func TestNotes(t *testing.T) { synctest.Test(t, testNotes) }

func testNotes(t *testing.T) {
	const base = "[brokers.b]\ndriver = 'memory'\n[queues.q]\nbroker = 'b'\n"
	file := filepath.Join(t.TempDir(), "config.toml")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	load := func() (*config.Config, error) { return config.Load(file, []*drivers.Kind{&memdriver.Kind}, nil) }
	write(base)
	running, err := load()
	if err != nil {
		t.Fatal(err)
	}
	w := &Watch{site: &feature.Site{Config: func() *config.Config { return running }}}
	if got := w.notes(); len(got) != 0 {
		t.Errorf("before Compare, notes() = %v, want none", got)
	}
	w.Compare(load)
	many := base
	for i := range shownKeys + 2 {
		many += fmt.Sprintf("[handlers.h%02d]\ntimeout = 1\n", i)
	}
	for _, tt := range []struct {
		text string
		want []string
	}{
		{"drain = 1\n" + base + "lease = 5\n",
			[]string{"of drain is not in force yet; run guesthand reload", "of queues.q.lease is not in force yet; restart"}},
		{many, []string{"handlers.h09.timeout, and 2 more"}},
		{base + "[admin]\ntoken = 'file:absent'\n", []string{"cannot be read now (admin.token)"}},
		{base + "[admin]\ntoken = hunter\n", []string{"cannot be read now (line 6)"}},
		{"# as it was\n" + base, nil},
	} {
		write(tt.text)
		got := w.notes()
		if len(got) != len(tt.want) {
			t.Fatalf("with %q, notes() = %v, want %q", tt.text, got, tt.want)
		}
		for i, p := range got {
			if !strings.Contains(p.Text, tt.want[i]) || strings.Contains(p.Text, "hunter") {
				t.Errorf("with %q, a note is %q, want %q", tt.text, p.Text, tt.want[i])
			}
		}
	}
}
