package cohort_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

func TestPartsOfMembersInMemory(t *testing.T) {
	for size, want := range map[int]int{0: 1000, 256 << 10: 2} {
		all := make([]cohort.Member, 1001)
		result := strings.Repeat("x", size)
		for i := range all {
			all[i] = cohort.Member{Number: i, Result: result}
		}
		first, err := cohort.PartOf(all, cohort.Filter{})
		last, _ := cohort.PartOf(all, cohort.Filter{From: 1000})
		if err != nil || len(first.Items) != want || first.Next != want || len(last.Items) != 1 || last.Next != 0 {
			t.Errorf("results of %d bytes: %d members, then from %d; %v", size, len(first.Items), first.Next, err)
		}
	}
	if _, err := cohort.PartOf(nil, cohort.Filter{State: "gone"}); err == nil {
		t.Error("an unknown state is accepted")
	}
}
