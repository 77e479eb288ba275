package cohortstage_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// The erasure has passed the cohort while these members ran, so nothing would delete their details later.
func TestMemberOfAnErasedCustomerLeavesOnlyItsState(t *testing.T) {
	r := newRig(t)
	id := cohort.ID("c")
	members := r.members(id, 3)
	r.Host.Past.Erased = func(_ *stage.Queue, d *drivers.Delivery) bool { return d.ID != members[2].ID }
	r.count(r.ended(members[0], stage.Success()), r.ended(members[1], stage.DeadLetter("private")), r.ended(members[2], stage.Success()))
	checktest.Equal(t, "the members", checktest.Must(r.store.Members(t.Context(), id, cohort.Filter{}))(t).Items, []cohort.Member{
		{Number: 0, State: "succeeded", Reason: cohort.ReasonErased},
		{Number: 1, State: "dead", Reason: cohort.ReasonErased},
		{Number: 2, State: "succeeded", ID: id + ".2", Queue: "q", Job: "job", Result: "out"}})
}
