package host_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/store/causes"
)

func TestReload(t *testing.T) {
	r := newRig(t, quick)
	r.install("puppet")
	h := r.start()
	r.config = strings.Replace(r.config, "max_attempts = 3", "max_attempts = 2", 1)
	applied, restart, errs := h.Reload(t.Context(), r.parse())
	if len(errs) != 0 || len(restart) != 0 || !slices.ContainsFunc(applied, func(s string) bool { return strings.Contains(s, "retry") }) {
		t.Fatalf("applied %v, restart %v, errors %v", applied, restart, errs)
	}
	if rows := h.end(h.send("puppet", "1")); outcomes(rows) != "retry/retried retry/dead" {
		t.Errorf("%s", outcomes(rows))
	}
	r.config = strings.Replace(r.config, "concurrency = 4", "concurrency = 5", 1)
	if _, restart, _ := h.Reload(t.Context(), r.parse()); len(restart) != 1 || !strings.Contains(restart[0], "concurrency") {
		t.Errorf("restart %v", restart)
	}
}

// Events go to their old queue until the new one is open.
func TestReloadNamesAQueueThatIsNotOpen(t *testing.T) {
	const ops = "[queues.ops]\nbroker = \"b\"\nhandler = \"absent\"\n"
	r := newRig(t, quick+ops)
	r.restless("no handler takes the messages of the queue ops")
	r.config = "events = \"ops\"\non_dead = \"ops/died\"\n" + r.config
	r.install("puppet")
	h := r.start()
	r.config = strings.ReplaceAll(r.config, "\"ops", "\"alerts") + strings.Replace(ops, "ops", "alerts", 1)
	applied, restart, errs := h.Reload(t.Context(), r.parse())
	if len(applied) != 0 || len(errs) != 0 || !slices.Equal(restart, []string{"events", "on_dead", "queues.alerts"}) {
		t.Errorf("applied %v, restart %v, errors %v", applied, restart, errs)
	}
	h.end(h.send("puppet", "12"))
	for _, d := range r.receive(r.reader("ops"), 2) {
		if d.Job != "died" && d.Job != "dead-lettered" {
			t.Errorf("got %s %s", d.Job, d.Payload)
		}
	}
}

// A schedule sends to its old queue until the new one is open.
func TestReloadMovesAScheduleToANewQueue(t *testing.T) {
	const tick = "[schedules.tick]\nevery = \"1s\"\njob = \"tick\"\nqueue = \"ops\"\n"
	const ops = "[queues.ops]\nbroker = \"b\"\nhandler = \"absent\"\n"
	r := newRig(t, quick+tick+ops)
	r.restless("no handler takes the messages of the queue ops")
	h := r.start()
	r.config = strings.Replace(r.config, `"ops"`, `"alerts"`, 1) + strings.Replace(ops, "ops", "alerts", 1)
	applied, restart, errs := h.Reload(t.Context(), r.parse())
	if len(applied) != 0 || len(errs) != 0 || !slices.Equal(restart, []string{"queues.alerts", "schedules.tick"}) {
		t.Fatalf("applied %v, restart %v, errors %v", applied, restart, errs)
	}
	r.receive(r.reader("ops"), 2)
}

// After a reload, the old dead letters are counted by the new customer.
func TestReloadCustomer(t *testing.T) {
	r := newRig(t, quick)
	r.install("puppet")
	h := r.start()
	h.end(h.send("puppet", "12", "Tenant", "acme"))
	customers := func() []causes.Customer {
		problems, err := h.Problems(t.Context())
		if err != nil || len(problems) != 1 {
			t.Fatalf("%+v, %v", problems, err)
		}
		return problems[0].Customers
	}
	if got := customers(); len(got) != 0 {
		t.Fatalf("without the key: %+v", got)
	}
	r.config = "customer = \"header:Tenant\"\n" + r.config
	h.Reload(t.Context(), r.parse())
	if got := customers(); len(got) != 1 {
		t.Errorf("with the key: %+v", got)
	}
}
