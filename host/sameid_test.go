package host_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// Payloads for the module effects.
var (
	sleepsAnHour = hosttest.Op('r', "", 11|3_600_000<<8, "")
	succeeds     = hosttest.Op('r', "", 0, "")
)

func newTwoQueues(t *testing.T) *rig {
	r := newRig(t, quick+"[queues.other]\nbroker = \"b\"\n")
	hosttest.Install(t, filepath.Join(r.dir, "plugins"), "effects", hosttest.Effects(t))
	return r
}

// runIn sends a message with an id, and waits until its queue has one more run of that id on this host.
func (h *running) runIn(queue, id, payload string) {
	h.t.Helper()
	count := func() int {
		rows, err := h.Runs(h.t.Context(), ledger.Filter{Queue: queue, ID: id})
		if err != nil {
			h.t.Fatal(err)
		}
		return len(rows)
	}
	before := count()
	sent, err := h.Send(h.t.Context(), queue, []drivers.Message{{ID: id, Job: "effects", Payload: []byte(payload)}})
	if err != nil || sent[0].Err != nil {
		h.t.Fatal(err, sent)
	}
	hosttest.Eventually(h.t, patience, "a run", func() bool { return count() > before })
}

// lists waits until the list of all hosts has these messages, as QUEUE/ID.
func (h *running) lists(f ledger.Filter, want string) {
	h.t.Helper()
	hosttest.Eventually(h.t, patience, "the waiting messages to be ["+want+"]", func() bool {
		all, err := h.AllWaiting(h.t.Context(), f)
		var got []string
		for _, w := range all.Items {
			got = append(got, w.Queue+"/"+w.ID)
		}
		slices.Sort(got)
		return err == nil && len(all.Silent) == 0 && strings.Join(got, " ") == want
	})
}

func TestOneIDInTwoQueues(t *testing.T) {
	t.Parallel()
	h := newTwoQueues(t).start()
	resttest.Of(t).Restless("delayed messages stay")
	h.runIn("q", "7", sleepsAnHour)
	h.runIn("other", "7", sleepsAnHour)
	h.runIn("q", "8", sleepsAnHour)
	h.runIn("other", "8", succeeds)
	h.lists(ledger.Filter{}, "other/7 q/7 q/8")
	h.lists(ledger.Filter{Queue: "q"}, "q/7 q/8")
	h.lists(ledger.Filter{ID: "7"}, "other/7 q/7")
}

func TestOneIDInTwoJobsIsListedTwice(t *testing.T) {
	t.Parallel()
	r := newTwoQueues(t)
	r.restless("delayed messages stay")
	r.installEffects("second")
	h := r.start()
	h.runIn("q", "7", sleepsAnHour)
	send := func(payload string, runs int) {
		sent, err := h.Send(t.Context(), "q", []drivers.Message{{ID: "7", Job: "second", Payload: []byte(payload)}})
		if err != nil || sent[0].Err != nil {
			t.Fatal(err, sent)
		}
		hosttest.Eventually(t, patience, "a run", func() bool { return len(h.history("7")) == runs })
	}
	send(succeeds, 2)
	h.lists(ledger.Filter{}, "q/7")
	send(sleepsAnHour, 3)
	h.lists(ledger.Filter{}, "q/7 q/7")
}

func TestCancelThroughAnotherHost(t *testing.T) {
	t.Parallel()
	r := newTwoQueues(t)
	r.restless("a delayed message stays")
	a := r.start()
	a.runIn("q", "7", sleepsAnHour)
	a.runIn("other", "7", sleepsAnHour)
	r.config = strings.Replace(r.config, `data    = "data"`, `data = "second"`, 1)
	b := r.start()
	if err := b.Pause(t.Context(), worker.Pause{Queue: "q", Here: true}); err != nil {
		t.Fatal(err)
	}
	b.lists(ledger.Filter{}, "other/7 q/7")
	if _, err := b.Cancel(t.Context(), "q", "7"); err != nil {
		t.Fatal(err)
	}
	b.lists(ledger.Filter{}, "other/7")
	if _, err := b.Cancel(t.Context(), "other", "7"); err != nil {
		t.Fatal(err)
	}
	a.lists(ledger.Filter{}, "")

	// The id is sent again. The cancellation does not belong to that message.
	a.runIn("q", "7", sleepsAnHour)
	b.lists(ledger.Filter{}, "q/7")
}

// A signal ends the wait of its own message, and not the sleep of another one with the same id.
func TestSignalWakesOnlyItsWaiter(t *testing.T) {
	t.Parallel()
	o := newOrder(t, `await post(m.header("Do") ?? "first"); if (m.header("Do") === "wait") await guesthand.awaitSignal("go", hour); else await sleep(hour);`)
	resttest.Of(t).Restless("the other message sleeps on")
	o.next(ledger.Delayed)
	o.h.send("order", "", "Guesthand-Id", o.id, "Do", "wait")
	o.next(ledger.Delayed)
	if _, err := o.h.Signal(t.Context(), "q", "go", nil); err != nil {
		t.Fatal(err)
	}
	o.next(ledger.Acked)
	hosttest.Eventually(t, patience, "the sleeping message alone in its queue", func() bool {
		queues, err := o.h.Queues(t.Context())
		return err == nil && queues[0].Depth == 1 && queues[0].Delayed == 1
	})
}
