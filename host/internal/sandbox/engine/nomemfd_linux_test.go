package engine_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// refuseMemfd makes memfd_create fail for the test's goroutine, as a container's profile would. Its thread ends with it.
func refuseMemfd(t *testing.T) {
	t.Helper()
	if err := hosttest.RefuseMemfd(); err != nil {
		t.Skipf("no seccomp here: %v", err)
	}
}

// Without memfd, messages still come from an image and find nothing of each other. Each copy counts in the budget.
func TestImageWithoutMemfd(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	refuseMemfd(t)
	start := func(wasm []byte, cfg engine.Config) *engine.Module {
		m := started(t, e, wasm, cfg)
		info := m.Info()
		if info.Image == nil || !strings.Contains(info.InstancesWhy, "a copy of the image (memfd_create: operation not permitted)") {
			t.Fatalf("%s: instances: %s", cfg.Job, info.InstancesWhy)
		}
		if need := engine.Need(m); need < info.Image.Size {
			t.Errorf("%s: an instance reserves %d bytes, and its copy has %d", cfg.Job, need, info.Image.Size)
		}
		return m
	}
	m := start(wat(t, "residue"), engine.Config{Job: "residue", Timeout: 2 * time.Second})
	first := run(m, "r")
	for _, p := range "wfgmxdwgwm" {
		run(m, string(p)+"mark")
		if again := run(m, "r"); len(again.Output) == 0 || !bytes.Equal(again.Output, first.Output) {
			t.Errorf("after %c, a message finds %x, want %x", p, again.Output, first.Output)
		}
	}
	const secret = "only for this message"
	for _, g := range guests {
		m := start(g.module(t), engine.Config{Job: g.name, StartTimeout: time.Minute, Instances: engine.Fresh})
		for range 3 {
			if r := run(m, "echo\n"+secret); string(r.Output) != secret {
				t.Errorf("%s: the result is %q: %+v", g.name, r.Output, r.End)
			}
		}
		if bytes.Contains(bytes.Join(engine.Kept(m), nil), []byte(secret)) {
			t.Errorf("%s: the payload is left in an idle instance", g.name)
		}
	}
}

// Without memfd, released hosts start an instance for each message, as a module does that was only loaded.
func TestStoredRunsWithoutMemfd(t *testing.T) {
	e, wasm := cachingEngine(t, engine.Options{}), drawer(t)
	cfg := engine.Config{Values: map[string]string{"case": "runtime"}, Origin: engine.NewOrigin(), StartTimeout: time.Minute}
	released := load(t, e, wasm, cfg)
	refuseMemfd(t)
	m := started(t, e, wasm, cfg)
	for name, first := range map[string]*engine.Module{"released": released, "new": m} {
		var record engine.Record
		want := resultOf(t, first, engine.Input{Record: &record})
		if got := resultOf(t, m, record.Input()); got != want {
			t.Errorf("the run of a %s host has made %s, and its replay %s", name, want, got)
		}
	}
}
