package swarm_test

import (
	"errors"
	"regexp"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// withClockSteps corrects a clock that was fast, under running hosts or during a restart. A bubble's clock cannot go back, so the stored
// times go ahead instead. The promises of the merges then hold as ever.
func withClockSteps(w *world) feature {
	const smallest = 20 * time.Second
	step := func() {
		if w.broker.setBack == nil || len(w.clockSteps) == 2 {
			return
		}
		w.awaitQuiet()
		// No erasure and no quota can stop this schedule, because it has no customer.
		probe := &schedule{message: w.newMessage(nil, plain, func(m *message) { m.repeats, m.customer = true, "" }), set: span{from: time.Now()}}
		w.call("PUT /v1/schedules/"+probe.name, object{"every": "5s", "queue": probe.queue, "job": probe.job, "payload": probe.payload()}).must()
		probe.set.until = time.Now()
		w.schedules = append(w.schedules, probe)
		if w.oneIn(2) {
			w.endAll()
		}
		d, began := pick(w, smallest, 8*time.Hour, 2*365*24*time.Hour), time.Now()
		w.note("the clock is set back by %s", d)
		w.broker.setBack(d)
		w.startAll()
		w.until("the schedule "+probe.name+" goes on", func() bool {
			last := read[struct{ Last time.Time }](w.call("GET /v1/schedules/"+probe.name, nil)).Last
			return last.After(began.Add(smallest)) && !last.After(time.Now())
		})
		w.call("DELETE /v1/schedules/"+probe.name, nil).must()
		probe.ended = span{time.Now(), time.Now()}
		time.Sleep(time.Until(began.Add(time.Minute))) // for the other schedules
		w.clockSteps = append(w.clockSteps, span{began.Add(-time.Minute), time.Now()})
	}
	noTimeIsRepeated := func() {
		for _, s := range w.schedules {
			ids := map[string]string{}
			for _, e := range w.eventsOf(s.message, "began") {
				if first, seen := ids[e.due]; seen && first != e.id && w.calm() {
					w.broken("the schedule %s has sent the time %s twice", s, e.due)
				}
				ids[e.due] = e.id
			}
		}
	}
	return feature{name: "clock-steps", needs: []string{"schedules"}, acts: []act{{1, step}}, promises: []func(){noTimeIsRepeated},
		reached: func() bool { return len(w.clockSteps) > 0 }}
}

// clockTime finds the times in the entries of merges and schedules that hosts take from their clocks.
var clockTime = regexp.MustCompile(`"(started|open|noted|since|last|sent|claimed)":"([^"]+)"`)

func moveTimes(t *testing.T, b memoryBucket, step time.Duration) {
	move := func(field []byte) []byte {
		parts := clockTime.FindSubmatch(field)
		at := checktest.Must(time.Parse(time.RFC3339Nano, string(parts[2])))(t)
		if at.IsZero() {
			return field
		}
		return []byte(`"` + string(parts[1]) + `":"` + at.Add(step).Format(time.RFC3339Nano) + `"`)
	}
	keys, _, err := b.ListKeys(t.Context(), nil, "", 0)
	if !errors.Is(err, drivers.ErrNotFound) { // no host has used the bucket yet
		checktest.OK(t, "listing the keys", err)
	}
	for _, key := range keys {
		old, err := b.Get(t.Context(), key)
		if err == nil {
			err = b.Replace(t.Context(), key, old, clockTime.ReplaceAllFunc(old, move), 0)
		}
		if !errors.Is(err, drivers.ErrNotFound) { // a host has just written the entry, by the corrected clock
			checktest.OK(t, "moving the times", err)
		}
	}
}
