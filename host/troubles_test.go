package host_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func (h *running) hasProblem(kind host.ProblemKind, text string) bool {
	all, err := h.Problems(h.t.Context())
	if err != nil {
		h.t.Fatal(err)
	}
	return slices.ContainsFunc(all, func(p host.Problem) bool { return p.Kind == kind && strings.Contains(p.Text, text) })
}

func TestCaughtRefusalIsAProblem(t *testing.T) {
	r := newRig(t, sending)
	r.installEffects("c")
	h := r.start()
	if got := outcomes(h.end(h.send("c", hosttest.Op('s', "q c", 0, "")))); got != "success/acked" {
		t.Fatalf("the message ended with %s, want a success", got)
	}
	if !h.hasProblem(host.Refused, "the handler has no send") {
		t.Error("no problem names the missing send")
	}
}

func TestRepeatedInterruptionsAreAProblem(t *testing.T) {
	r := newRig(t, quick+"[handlers.puppet]\ntimeout = \"1h\"\n")
	r.hasty()
	r.install("puppet")
	h := r.start()
	id := h.send("puppet", "hang")
	for i := range 3 {
		hosttest.Eventually(t, patience, "the run to start", func() bool { return runs(h) == 1 })
		if h.hasProblem(host.Interrupted, "") {
			t.Errorf("%d interruptions are a problem already", i)
		}
		h.stop()
		h = r.start()
	}
	hosttest.Eventually(t, patience, "the problem", func() bool {
		return h.hasProblem(host.Interrupted, id+" was interrupted 3 times")
	})
	if _, err := h.Cancel(t.Context(), "q", id); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, patience, "its end", func() bool { return !h.hasProblem(host.Interrupted, "") })
}
