package host_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// sendSame sends a message with the id 7.
func (r *rig) sendSame(job, ticket, payload string, delay time.Duration) {
	r.t.Helper()
	m := drivers.Message{ID: "7", Job: job, Payload: []byte(payload), Headers: drivers.Header{abi.HeaderTicket: {ticket}}}
	if delay > 0 {
		m.NotBefore = time.Now().Add(delay)
	}
	if err := drivers.FirstError(r.reader("q").Send(r.t.Context(), []drivers.Message{m})); err != nil {
		r.t.Fatal(err)
	}
}

// hasRuns waits until a job has as many runs as want lists, and compares their outcomes. The oldest comes first.
func (h *running) hasRuns(job string, want ...string) {
	h.t.Helper()
	var got []string
	hosttest.Eventually(h.t, patience, "the runs of "+job, func() bool {
		rows, err := h.Runs(h.t.Context(), ledger.Filter{Job: job})
		got = nil
		for _, r := range rows {
			got = append([]string{r.Outcome}, got...)
		}
		return err == nil && len(got) >= len(want)
	})
	if strings.Join(got, " ") != strings.Join(want, " ") {
		h.t.Errorf("the runs of %s ended in %q, want %q", job, got, want)
	}
}

func (h *running) cancels(t host.Target, want host.Cancelled) {
	h.t.Helper()
	t.ID = "7"
	if state, err := h.CancelTarget(h.t.Context(), "q", t); err != nil || state != want {
		h.t.Fatalf("CancelTarget(%+v) = %s, %v, want %s", t, state, err, want)
	}
}

func newTwoJobs(t *testing.T) *rig {
	r := newRig(t, quick)
	r.install("a")
	r.install("b")
	return r
}

func TestTargetAtTheBroker(t *testing.T) {
	t.Parallel()
	r := newTwoJobs(t)
	h := r.start()
	r.sendSame("b", "1", "0", time.Hour)
	onlyA := host.Target{ID: "7", Jobs: []string{"a"}}
	if _, err := h.CancelTarget(t.Context(), "q", onlyA); !errors.Is(err, drivers.ErrNotFound) {
		t.Errorf("CancelTarget() beside another job's message = %v, want not found", err)
	}
	if err := h.PromoteTarget(t.Context(), "q", onlyA); !errors.Is(err, drivers.ErrNotFound) {
		t.Errorf("PromoteTarget() beside another job's message = %v, want not found", err)
	}
	r.sendSame("a", "2", "0", time.Hour)
	r.sendSame("a", "3", "0", time.Hour)
	h.cancels(host.Target{Ticket: "2"}, host.CancelledNow)
	h.hasRuns("a", "cancelled")
	if err := h.PromoteTarget(t.Context(), "q", onlyA); err != nil {
		t.Fatal(err)
	}
	h.hasRuns("a", "cancelled", "success")
	h.cancels(host.Target{Jobs: []string{"b"}}, host.CancelledNow)
	h.hasRuns("b", "cancelled")
}

// An earlier message with the id has ended, and another job's runs beside the one that is meant.
func TestTargetOnAnotherHost(t *testing.T) {
	t.Parallel()
	r := newTwoJobs(t)
	busy := r.start()
	r.sendSame("a", "1", "0", 0)
	busy.hasRuns("a", "success")
	r.sendSame("a", "2", "loop", 0)
	r.sendSame("b", "3", "loop", 0)
	hosttest.Eventually(t, patience, "two runs", func() bool { return runs(busy) == 2 })
	r.config = strings.Replace(r.config, `data    = "data"`, `data    = "other"`, 1)
	if err := os.Mkdir(filepath.Join(r.dir, "other"), 0o700); err != nil {
		t.Fatal(err)
	}
	hosttest.ShareCache(t, filepath.Join(r.dir, "other"))
	r.start().cancels(host.Target{Jobs: []string{"a"}}, host.CancelledLater)
	busy.hasRuns("a", "success", "cancelled")
	r.awaitNoMarks()
	busy.hasRuns("b")
	busy.cancels(host.Target{Ticket: "3"}, host.CancelledNow)
}

// The broker cannot search. The marked message comes last, so the mark must pass over all others with its id.
func TestMarkWaitsForItsMessage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		target       host.Target
		job          string // of a message that is sent before the cancellation, or ""
		wantA, wantB []string
	}{
		"id":     {host.Target{}, "", []string{"success", "delay", "success"}, nil},
		"job":    {host.Target{Jobs: []string{"a"}}, "b", []string{"success", "delay", "success"}, []string{"success"}},
		"ticket": {host.Target{Ticket: "meant"}, "a", []string{"success", "delay", "success", "success"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newTwoJobs(t)
			var finder drivers.Finder
			r.wrap = func(q drivers.Queue) drivers.Queue {
				finder = q.(drivers.Narrower).Narrow(func(d *drivers.Delivery) bool { return string(d.Payload) == "0" })
				return &stub{Queue: q}
			}
			h := r.start()
			promote := func(f drivers.Finder) {
				if _, err := f.PromoteWaiting(context.Background(), "7"); err != nil {
					t.Fatal(err)
				}
			}
			r.sendSame("a", "ended", "0", 0)
			h.hasRuns("a", "success")
			r.sendSame("a", "meant", "11 3600000", 0)
			h.hasRuns("a", "success", "delay")
			if c.job != "" {
				r.sendSame(c.job, "beside", "0", time.Hour)
			}
			h.cancels(c.target, host.CancelledLater)
			hosttest.Eventually(t, patience, "the host to read the mark", func() bool {
				all, err := h.Waiting(t.Context(), ledger.Filter{Job: "a"})
				return err == nil && len(all) > 0 && all[0].Why == worker.WhyCancelled
			})
			r.sendSame("a", "later", "0", time.Hour)
			promote(finder)
			h.hasRuns("a", c.wantA...)
			h.hasRuns("b", c.wantB...)
			promote(r.reader("q").(drivers.Finder))
			h.hasRuns("a", append(c.wantA, "cancelled")...)
			r.awaitNoMarks()
		})
	}
}

// The broker cannot search, but the kept end says that this very message is finished. No mark is left for it.
func TestTicketHasEnded(t *testing.T) {
	t.Parallel()
	r := newTwoJobs(t)
	r.restless("a delayed message stays")
	r.with(stub{})
	h := r.start()
	r.sendSame("a", "1", "0", 0)
	if _, err := h.Await(t.Context(), host.Ref{Queue: "q", Job: "a", ID: "7", Ticket: "1"}); err != nil {
		t.Fatal(err)
	}
	r.sendSame("a", "2", "0", time.Hour)
	if state, err := h.CancelTarget(t.Context(), "q", host.Target{ID: "7", Jobs: []string{"a"}, Ticket: "1"}); !errors.Is(err, host.ErrNotCancelled) {
		t.Errorf("CancelTarget() = %s, %v, want %v", state, err, host.ErrNotCancelled)
	}
	h.cancels(host.Target{Jobs: []string{"a"}, Ticket: "2"}, host.CancelledLater)
}
