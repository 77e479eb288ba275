package followup_test

import (
	"context"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/send"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestOnlyConfirmedMessagesAreLinked(t *testing.T) {
	s := stagetest.New(t, senders, "")
	s.Host.Queues["q"].Send = func(context.Context, []drivers.Message) []drivers.Sent {
		return []drivers.Sent{{ID: "m.0"}, {Err: drivers.ErrTooLarge}, {ID: "first", Duplicate: true}, {ID: "m.3", Duplicate: true}}
	}
	a, _ := running(s, drivers.Delivery{})
	afterRun(a, engine.Result{End: success, Sends: sends("a", "b", "c", "d")})
	checktest.Equal(t, "the links before anything was sent", stagetest.LedgerRow(a).Links, nil)
	if err := s.Host.Stages.Publish(t.Context(), a); err == nil {
		t.Error("Publish() = nil, want the broker's refusal")
	}
	checktest.Equal(t, "the links", stagetest.LedgerRow(a).Links.FollowUps, []ledger.Link{
		{Queue: "q", Job: "a", ID: "m.0"}, {Queue: "q", Job: "c", ID: "first", Duplicate: true}, {Queue: "q", Job: "d", ID: "m.3"}})
	checktest.Equal(t, "the links for the sender", a.Row().Links, nil)
}

func TestAFailedRunLinksItsFirstFlushedMessages(t *testing.T) {
	s := stagetest.New(t, senders, "")
	a, flush := running(s, drivers.Delivery{})
	for range 53 {
		checktest.OK(t, "a flush", flush(send.Batch{Sends: sends("leaf")}))
	}
	afterRun(a, engine.Result{End: stagetest.Returned(abi.Retry), Sends: sends("dropped")})
	links := stagetest.LedgerRow(a).Links
	checktest.Equal(t, "the numbers of linked and further messages", []int{len(links.FollowUps), links.More}, []int{50, 3})
}

func TestARunWithoutLinksAllocatesNothing(t *testing.T) {
	a := afterRun(stagetest.New(t, senders, "").Attempt(drivers.Delivery{Headers: drivers.Header{"X-A": {"b"}}}), engine.Result{End: success})
	checktest.Equal(t, "the allocations", testing.AllocsPerRun(10, func() { stagetest.LedgerRow(a) }), testing.AllocsPerRun(10, func() { a.Row() }))
}
