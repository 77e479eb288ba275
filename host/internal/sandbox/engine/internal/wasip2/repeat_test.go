package wasip2_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// journal keeps a durable message's steps in memory.
type journal struct{ past, added []engine.Step }

func (j *journal) Past() []engine.Step                          { return j.past }
func (j *journal) Add(s engine.Step, _ bool)                    { j.added = append(j.added, s) }
func (*journal) Sync(context.Context) error                     { return nil }
func (*journal) Signal(context.Context, string) ([]byte, error) { return nil, drivers.ErrNotFound }

// next returns the journal that the message's next run finds.
func (j *journal) next(t *testing.T, at time.Time) *journal {
	start := &engine.RunStart{At: at.UnixNano(), Deadline: at.Add(time.Minute).UnixNano()}
	if j.past == nil {
		start.Seed = make([]byte, 32)
	}
	next := new(journal)
	stored, err := json.Marshal(slices.Concat(j.past, j.added, []engine.Step{{Run: start}}))
	if err == nil {
		err = json.Unmarshal(stored, &next.past)
	}
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func TestRepeatedRunsMakeNoRequestAgain(t *testing.T) {
	s := newSite(t)
	s.cfg.Origin = engine.NewOrigin()
	h := load(t, "web", s.cfg)
	for payload, want := range map[string]string{"many %s / 2 40": "80", "request %s / 100": "200 POST / 409600 "} {
		in := engine.Input{Payload: fmt.Appendf(nil, payload, s.address)}
		durable, recorded := in, in
		first, record := new(journal).next(t, time.Now()), new(engine.Record)
		durable.Journal, recorded.Record = first, record
		h.runInput(durable).wantResult(want)
		h.runInput(recorded).wantResult(want)
		before := s.complete.Load()
		durable.Journal, in.Replay = first.next(t, time.Now()), record
		h.runInput(durable).wantResult(want)
		h.runInput(in).wantResult(want)
		if n := s.complete.Load() - before; n != 0 {
			t.Errorf("%q: the repeated runs made %d requests, want none", in.Payload, n)
		}
	}
}

func TestDurableSleepEndsTheRunAndResumes(t *testing.T) {
	h := load(t, "command", engine.Config{Origin: engine.NewOrigin()})
	first := new(journal).next(t, time.Now())
	in := engine.Input{Payload: []byte("sleep 7200000"), Journal: first}
	if r := h.runInput(in); !r.Asleep || r.End.Outcome.Delay.Round(time.Hour) != 2*time.Hour {
		t.Fatalf("got %+v, want a sleep of 2 hours", r.End)
	}
	in.Journal = first.next(t, time.Now().Add(2*time.Hour))
	h.runInput(in).wantResult("true")
}

func TestReplayOfASocket(t *testing.T) {
	server := listen(t, "127.0.0.1:0", echo)
	cfg := allowTCP(server)
	cfg.Origin = engine.NewOrigin()
	h := load(t, "command", cfg)
	payload, record := fmt.Appendf(nil, "echo %s 200000", server), new(engine.Record)
	h.runInput(engine.Input{Payload: payload, Record: record}).wantResult("200000 then 0")
	h.runInput(engine.Input{Payload: payload, Replay: record}).wantResult("200000 then 0")
}
