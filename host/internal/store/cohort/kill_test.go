package cohort_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// atEachWrite runs a scenario with a host that dies at its first write, then at its second, until one survives.
func atEachWrite(t *testing.T, scenario func(t *testing.T, w *world, h *host)) {
	for n, survived := int64(1), false; !survived && !t.Failed(); n++ {
		t.Run(fmt.Sprint("write ", n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				h := w.host()
				h.writes.Store(n)
				scenario(t, w, h)
				survived = h.writes.Load() > 0
			})
		})
	}
}

// followUp returns a run's message that joins one cohort and closes another. Both may be "".
func followUp(job, joins, closes string) *cohort.Message {
	m := drivers.Message{Job: job, Headers: drivers.Header{}}
	if joins != "" {
		m.Headers.Set(abi.HeaderCohort, joins)
	}
	if closes != "" {
		must(0, cohort.MarkClosing(&m, closes, cohort.Settings{}))
	}
	return cohort.To("q", m)
}

// work does what a worker does with a message. The job "open" opens a cohort with another one inside.
func (h *host) work(m drivers.Message) error {
	ctx, inner := h.w.t.Context(), cohort.ID("inner")
	sends := map[string][]*cohort.Message{
		"open": {followUp("report", "", id), followUp("add", id, ""), followUp("nested", id, inner), followUp("deep", inner, ""),
			followUp("die", id, "")},
		"add": {followUp("child", id, ""), followUp("child", id, "")},
	}
	for _, o := range must(cohort.Orders(cohort.Sender{Key: m.ID, Headers: m.Headers}, sends[m.Job])) {
		if err := h.Carry(ctx, o); err != nil {
			return err
		}
	}
	ref, isMember := cohort.RefOf(m.Headers)
	if !isMember {
		return nil
	}
	end := cohort.End{Ref: ref, State: cohort.Succeeded, Details: cohort.Details{Job: m.Job}}
	if m.Job == "die" {
		end.State = cohort.Dead
	}
	return h.Count(ctx, []cohort.End{end})[0]
}

func TestKillOfAWorker(t *testing.T) {
	atEachWrite(t, func(t *testing.T, w *world, h *host) {
		w.members = []drivers.Message{{ID: "first", Job: "open"}}
		for i := 0; i < len(w.members); i++ {
			if err := h.work(w.members[i]); err != nil || h.writes.Load() <= 0 {
				h = w.host()
				w.members = append(w.members, w.members[i]) // it was not settled
			}
			if i == len(w.members)-1 {
				w.sweep(time.Minute)
			}
		}
		want := `{"id":"` + id + `","name":"","state":"done","total":5,"waiting":0,"succeeded":4,"dead":1,"cancelled":0}`
		if len(w.closing) == 0 {
			t.Error("no closing message was sent")
		}
		for _, m := range w.closing {
			if m.ID != id+".end" || string(m.Payload) != want {
				t.Errorf("closing message %s says %s, want %s", m.ID, m.Payload, want)
			}
		}
		var jobs []string
		for _, m := range must(h.Members(t.Context(), id, cohort.Filter{})).Items {
			jobs = append(jobs, m.Job)
		}
		if want := []string{"add", "nested", "die", "child", "child"}; !slices.Equal(jobs, want) {
			t.Errorf("the members are %v, want %v", jobs, want)
		}
	})
}

// All members that are counted get sent, even if the producer never returns.
func TestKillDuringARequest(t *testing.T) {
	atEachWrite(t, func(t *testing.T, w *world, h *host) {
		w.host().open(cohort.Settings{})
		a := cohort.Addition{Key: "k", Messages: messages(1001)}
		if _, err := h.Add(t.Context(), id, a); cohort.Refused(err) {
			t.Errorf("Add() = %v, which claims that nothing was added", err)
		}
		w.sweep(time.Minute)
		ids := map[string]bool{}
		for _, m := range w.members {
			ids[m.ID] = true
		}
		w.expect("open", cohort.Counts{Total: len(ids), Waiting: len(ids)}, 0)
		if got, want := must(w.host().Add(t.Context(), id, a)), (cohort.Added{Count: 1001, Duplicate: len(ids) > 0}); got != want {
			t.Errorf("the repeated Add() = %+v, want %+v", got, want)
		}
		w.expect("open", cohort.Counts{Total: 1001, Waiting: 1001}, 0)
	})
}
