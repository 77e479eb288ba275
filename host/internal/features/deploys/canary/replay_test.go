package canary_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

func (tr *trial) replayed() *journey {
	return &journey{tr, drivers.Delivery{Headers: drivers.Header{abi.HeaderReplays: {"1"}},
		Carry: drivers.Carry{Tally: drivers.Tally{Prior: 3}}}}
}

func TestReplayGoesToTheCanary(t *testing.T) {
	tr := newTrial(t, rarely)
	tr.replayed().expect("a letter that it fixes", steps{new: succeeds}, "new publish: ack 0")
	j := tr.replayed()
	j.expect("one that fails on both", steps{new: returns(abi.Retry), old: returns(abi.Retry)}, "new discard old: requeue 1")
	j.expect("its retry", steps{old: succeeds}, "old: ack 1")
	checktest.Equal(t, "the counts", tr.take(), record.Counts{Succeeded: 1, FailedBoth: 1})

	tr.last = tr.Attempt(drivers.Delivery{}).Digest
	tr.replayed().expect("a durable one", steps{new: succeeds}, "new publish: ack 0")
	strays := func(a *stage.Attempt) { succeeds(a); a.Digest = tr.last }
	tr.replayed().expect("one that goes on with its earlier version", steps{new: strays}, "new publish: ack 0")
	checktest.Equal(t, "the counts of the durable ones", tr.take(), record.Counts{Succeeded: 1})

	tr.Reject()
	tr.replayed().expect("a replay after the rollback", steps{old: succeeds}, "old: ack 0")
}

func TestDeploysDoNotProlongTheWait(t *testing.T) {
	tr := newTrial(t, rarely)
	tr.table.Set("job", nil)
	tr.table.SetRejected("job", []string{"rejected"})
	dies := func(a *stage.Attempt) { returns(abi.Permanent)(a); a.Digest = "rejected" }
	j := &journey{trial: tr}
	j.expect("a durable message of the rejected canary", steps{old: dies}, "old spared: requeue 0")

	later := steps{a: tr.Attempt(j.Delivery), old: dies}
	later.a.Plugin, _ = tr.Acquire()
	defer later.a.Plugin.Release()
	checktest.Equal(t, "the calls when another version serves", tr.pass(&later), "old")

	for range 2 * drivers.MaxErrors { // failures on later canaries
		s := steps{a: tr.Attempt(j.Delivery)}
		checktest.Equal(t, "the calls while it waits", tr.pass(&s), "put back")
		j.Carry.Errors = s.a.TrimErrors(append(j.Carry.Errors, drivers.RunError{Attempt: 2, At: time.Now(), Text: "retry"}))
	}
	checktest.Equal(t, "the number of its errors", len(j.Carry.Errors), drivers.MaxErrors)
}
