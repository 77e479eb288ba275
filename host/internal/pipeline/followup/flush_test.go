package followup_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/send"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// running returns an attempt whose handler is running, and a function that sends a batch for it.
func running(s *stagetest.Site, d drivers.Delivery) (*stage.Attempt, func(send.Batch) error) {
	if s.Host.Stages == nil {
		s.Host.Stages = stage.List{followup.Stage(nil)}
	}
	a := s.Attempt(d)
	stagetest.GoesOn(s.T, "BeforeRun()", s.Host.Stages.BeforeRun(s.T.Context(), a))
	return a, func(b send.Batch) error { return a.Input.Outbox.(send.Flusher).Flush(s.T.Context(), b) }
}

func TestBatchesLeaveDuringTheRun(t *testing.T) {
	s := stagetest.New(t, senders, "")
	a, flush := running(s, drivers.Delivery{})
	checktest.OK(t, "the first flush", flush(send.Batch{Sends: sends("leaf", "leaf"), Traceparent: "of-run"}))
	checktest.OK(t, "the second flush", flush(send.Batch{Sends: sends("leaf")}))
	checktest.OK(t, "a durable flush", flush(send.Batch{Sends: sends("leaf"), Key: "0123456789abcdef"}))
	got := s.Receive("q", 4)
	distinct := map[string]bool{}
	for _, d := range got {
		distinct[d.ID] = true
		checktest.Equal(t, "the parent", d.Headers[abi.HeaderParent], []string{"m"})
	}
	checktest.Equal(t, "the number of different ids", len(distinct), 4)
	checktest.Equal(t, "the id from a durable run", got[3].ID, "m.n0123456789.0")
	checktest.Equal(t, "the trace", got[0].Headers[abi.HeaderTraceparent], []string{"of-run"})

	result := engine.Result{End: success, Sends: sends("a", "b", "c", "d")}
	for i, timing := range []capability.Timing{capability.Sent, capability.GivenUp, capability.AtFlush} {
		result.Sends[i].Timing = timing
	}
	afterRun(a, result)
	checktest.Equal(t, "the jobs that leave after the run", each(a, func(m stage.FollowUp) string { return m.Job }), "c d")
	checktest.Equal(t, "Batch after the run", a.Batch, "")
}

func TestBatchesShareTheBoundOfTheirTree(t *testing.T) {
	s := stagetest.New(t, senders, "")
	a, flush := running(s, drivers.Delivery{})
	a.Handler.SendTotal = 101
	checktest.OK(t, "the first flush", flush(send.Batch{Sends: sends("leaf")}))
	checktest.OK(t, "the second flush", flush(send.Batch{Sends: sends("leaf", "leaf")}))
	var shares []string
	for _, d := range s.Receive("q", 3) {
		shares = append(shares, d.Headers[abi.HeaderFollowUps]...)
	}
	checktest.Equal(t, "the shares", strings.Join(shares, " "), "25 6 6")
	afterRun(a, engine.Result{End: success, Sends: sends("leaf")})
	checktest.Equal(t, "the share of the run's last message", headers(a, abi.HeaderFollowUps), "60")
}

func TestAnEndlessChainOfBatchesEndsAtTheBound(t *testing.T) {
	s := stagetest.New(t, senders, "")
	d := drivers.Delivery{}
	for length := range 100 {
		a, flush := running(s, d)
		a.Handler.SendTotal = 40
		if err := flush(send.Batch{Sends: sends("job")}); err != nil {
			checktest.Equal(t, "the length of the chain", length, 40)
			checktest.Equal(t, fmt.Sprintf("errors.Is(%v, ErrTooLarge)", err), errors.Is(err, capability.ErrTooLarge), true)
			return
		}
		d = *s.Receive("q", 1)[0]
	}
	t.Error("a chain has 100 messages, want an error after 40")
}

func TestTheErrorsOfABatch(t *testing.T) {
	for broker, want := range map[error]error{
		drivers.ErrTooLarge: capability.ErrTooLarge,
		drivers.ErrInvalid:  capability.ErrNotGranted,
		errors.New("away"):  capability.ErrUnavailable,
	} {
		s := stagetest.New(t, senders, "")
		s.Host.Queues["q"].Send = func(context.Context, []drivers.Message) []drivers.Sent { return []drivers.Sent{{Err: broker}} }
		a, flush := running(s, drivers.Delivery{})
		if err := flush(send.Batch{Sends: sends("leaf")}); !errors.Is(err, want) || errors.Is(err, broker) {
			t.Errorf("Flush() with the broker's error %q = %v, want only %q", broker, err, want)
		}
		checktest.Equal(t, "the messages that the worker would still send", ids(a), "")
	}
}

// Each run sends ten messages that stay sent. What these carry as their shares could be sent without asking the store.
func TestBoundHoldsThroughDelaysAndRetries(t *testing.T) {
	const total = 200
	ten := sends(slices.Repeat([]string{"leaf"}, 10)...)
	for _, how := range []string{"at once", "at once, after a canary", "after a failure"} {
		s := stagetest.New(t, senders, "")
		sent, shares := 0, 0
		note := func(h drivers.Header) {
			sent++
			shares += h.Count(abi.HeaderFollowUps)
		}
		for run := range 100 {
			tally := drivers.Tally{Delays: run / 4, Failures: (run + 2) / 4}
			if how != "at once, after a canary" {
				tally = drivers.Tally{Delays: run / 2, Failures: (run + 1) / 2}
			}
			a, flush := running(s, stagetest.Again(tally))
			a.Handler.SendTotal = total
			a.Repeated = how == "at once, after a canary" && run%2 == 1
			if how == "after a failure" {
				s.Host.Stages.AfterRun(stagetest.Ran(a, engine.Result{End: stagetest.Returned(abi.Retry), KeepSends: true, Sends: ten}))
				for _, m := range a.FollowUps {
					note(m.Headers)
				}
			} else if flush(send.Batch{Sends: ten}) == nil {
				for _, d := range s.Receive("q", len(ten)) {
					note(d.Headers)
				}
			}
		}
		if sent < total-len(ten) || sent+shares > 2*total {
			t.Errorf("%s: 100 runs have sent %d messages with shares of %d, want %d to %d in all", how, sent, shares, total-len(ten), 2*total)
		}
	}
}
