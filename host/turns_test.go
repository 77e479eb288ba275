package host_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// sendMany sends n messages at once.
func (h *running) sendMany(n int, job, payload string) {
	h.t.Helper()
	ms := make([]drivers.Message, n)
	for i := range ms {
		ms[i] = drivers.Message{ID: fmt.Sprintf("%s-%d", job, i), Job: job, Payload: []byte(payload)}
	}
	sent, err := h.Send(h.t.Context(), "q", ms)
	if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
		h.t.Fatal(err)
	}
}

// hasty makes hosts interrupt their runs soon after a stop.
func (r *rig) hasty() {
	r.config = strings.Replace(r.config, `drain   = "10s"`, `drain = "10ms"`, 1)
}

// A backlog for a busy or paused handler does not delay messages of another job.
func TestBacklogOfOneJobDoesNotHoldUpAnother(t *testing.T) {
	for name, tt := range map[string]struct{ handler, payload string }{
		"full":                  {"concurrency = 1", "sleep 600000"},
		"full, short runs":      {"concurrency = 1", "sleep 100"},
		"no tokens":             {`rate = "1/h"`, "0"},
		"some tokens":           {`rate = "100/s"`, "0"},
		"all slots taken":       {"", "sleep 600000"},
		"paused by itself":      {"", "14 600000|0"},
		"paused by an operator": {"", "0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, quick+"[handlers.busy]\ntimeout = \"15m\"\n"+tt.handler+"\n")
			r.restless("the backlog stays")
			r.hasty()
			r.install("busy")
			r.install("puppet")
			h := r.start()
			if name == "paused by an operator" {
				if err := h.Pause(t.Context(), worker.Pause{Queue: "q", Job: "busy"}); err != nil {
					t.Fatal(err)
				}
			}
			h.sendMany(2000, "busy", tt.payload)
			for range 3 { // the later ones arrive together with messages that return from the backlog
				h.end(h.send("puppet", "0"))
			}
		})
	}
}

// If a queue has messages of one job only, that job uses all slots.
func TestOnlyJobHasAllSlots(t *testing.T) {
	r := newRig(t, quick+"[handlers.busy]\ntimeout = \"15m\"\n")
	r.restless("the runs go on")
	r.hasty()
	r.install("busy")
	h := r.start()
	h.sendMany(8, "busy", "sleep 600000")
	hosttest.Eventually(t, patience, "all slots to be taken", func() bool { return runs(h) == 4 })
}

// A handler at its limit is never idle while its backlog is put back and returns.
func TestFullHandlerDrainsItsBacklog(t *testing.T) {
	r := newRig(t, quick+"[handlers.busy]\nconcurrency = 2\n")
	r.install("busy")
	r.install("puppet")
	h := r.start()
	const n = 1000
	h.sendMany(n, "busy", "sleep 2")
	hosttest.Eventually(t, 2*patience, "all to run", func() bool { return h.Settled() == n })
	for _, id := range []string{"busy-0", "busy-500", "busy-999"} {
		if rows := h.history(id); outcomes(rows) != "success/acked" || rows[0].Attempt != 1 {
			t.Errorf("waiting for a turn counted: %+v", rows)
		}
	}
}

// Running messages are listed even if very many messages of another queue wait.
func TestRunsAreListedBesideABacklog(t *testing.T) {
	r := newRig(t, quick+"[queues.z]\nbroker = \"b\"\n[handlers.busy]\nrate = \"1/h\"\n[handlers.puppet]\ntimeout = \"15m\"\n")
	r.restless("the backlog stays")
	r.hasty()
	r.install("busy")
	r.install("puppet")
	h := r.start()
	h.sendMany(3000, "busy", "0")
	list := func(f ledger.Filter) []worker.Waiting {
		ws, err := h.Waiting(t.Context(), f)
		if err != nil {
			t.Fatal(err)
		}
		return ws
	}
	hosttest.Eventually(t, patience, "a backlog", func() bool { return len(list(ledger.Filter{Limit: 1000})) == 1000 })
	if _, err := h.Send(t.Context(), "z", []drivers.Message{{ID: "slow", Job: "puppet", Payload: []byte("sleep 600000")}}); err != nil {
		t.Fatal(err)
	}
	for _, f := range []ledger.Filter{{}, {Queue: "z"}, {ID: "slow"}} {
		hosttest.Eventually(t, patience, "the run to be listed", func() bool {
			ws := list(f)
			return len(ws) > 0 && ws[0].ID == "slow" && ws[0].Why == worker.WhyRunning
		})
	}
}

// A message that waits for a slot of its queue leaves its handler's concurrency and rate to messages of other queues.
func TestFullQueueDoesNotHoldAHandler(t *testing.T) {
	r := newRig(t, quick+"[queues.z]\nbroker = \"b\"\n[handlers.busy]\ntimeout = \"15m\"\n[handlers.puppet]\ntimeout = \"1m\"\n")
	r.restless("the runs go on")
	r.hasty()
	r.install("busy")
	r.install("puppet")
	h := r.start()
	h.end(h.send("puppet", "sleep 1100")) // the slot that is reserved for short runs is not for this job
	h.sendMany(3, "busy", "sleep 600000")
	hosttest.Eventually(t, patience, "the other slots to be taken", func() bool { return runs(h) == 3 })
	r.config += "concurrency = 1\nrate = \"1/h\"\n"
	if _, _, errs := h.Reload(t.Context(), r.parse()); len(errs) != 0 {
		t.Fatal(errs)
	}
	waits := h.send("puppet", "0")
	hosttest.Eventually(t, patience, "the message to wait", func() bool {
		ws, err := h.Waiting(t.Context(), ledger.Filter{ID: waits})
		return err == nil && len(ws) == 1 && ws[0].Here
	})
	if _, err := h.Send(t.Context(), "z", []drivers.Message{{ID: "other", Job: "puppet", Payload: []byte("0")}}); err != nil {
		t.Fatal(err)
	}
	h.end("other")
}
