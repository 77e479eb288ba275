package shipping

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/runcounts"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// idleShipper returns a Shipper that does no chores by itself.
func idleShipper(t *testing.T) *Shipper {
	c := config.Defaults()
	c.Data = t.TempDir()
	c.Handlers = map[string]config.Handler{"z": {Durable: &config.Durable{}}}
	s := checktest.Must(Open(t.Context(), Options{Plugins: plugindir.Options{Dir: t.TempDir(), Engine: new(engine.Engine),
		Config: func() *config.Config { return c }, Logger: slog.New(slog.DiscardHandler)}}))(t)
	t.Cleanup(s.Close)
	return s
}

func TestJobsTakeTurnsInStoringTheirCounts(t *testing.T) {
	s := idleShipper(t)
	for _, want := range []string{"cde", "abe", "bcd"} {
		for job := range strings.SplitSeq("abcdez", "") {
			s.Usage.GiveBack(job, runcounts.Modules{"digest": {Runs: 1}})
		}
		checktest.OK(t, "storing the counts", s.counts.storeSomeUsage(t.Context(), 2))
		checktest.Equal(t, "the jobs that are left", strings.Join(slices.Sorted(slices.Values(s.Usage.Jobs())), ""), want)
	}
}

func TestSweepLeavesWhatVersionsNeed(t *testing.T) {
	s := idleShipper(t)
	module := func(script string) []byte {
		interpreter := wasmsection.Append([]byte("\x00asm\x01\x00\x00\x00"), "code", make([]byte, 1<<20))
		return wasmsection.Append(interpreter, "script", []byte(script))
	}
	isKept := func(v record.Version) bool {
		_, _, err := s.contents.read(t.Context(), v)
		return err == nil
	}
	serving := func(job string) record.Version {
		r := s.history.get(job)
		v, _ := r.Version(r.Serving)
		return v
	}
	sweep := func() {
		s.contents.sweepLater()
		checktest.OK(t, "the sweep", s.contents.sweep(t.Context(), s.chores.neededOnDisk))
		s.contents.sweeps = pacer{}
	}
	stray := checktest.Must(s.contents.keep(t.Context(), "stray", module("stray"), nil, origin{}))(t)
	sweep()
	s.files.keepServing("a", "a", module("a"), nil, nil) // the sweep has just deleted the interpreter
	s.files.keepServing("b", "b", module("b"), []byte("timeout = 1"), nil)
	sweep()
	checktest.Equal(t, "which versions can be read", []bool{isKept(stray), isKept(serving("a")), isKept(serving("b"))}, []bool{false, true, true})
}
