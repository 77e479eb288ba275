package operate

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

type storedCohort struct {
	cohortService
	members []cohort.Member
}

func (s storedCohort) Members(_ context.Context, id string, f host.MemberFilter) (host.Members, error) {
	if id != "a" {
		return host.Members{}, drivers.ErrNotFound
	}
	return cohort.PartOf(s.members, f)
}

func TestLetterBringsItsMembers(t *testing.T) {
	s := storedCohort{members: make([]cohort.Member, 2500)}
	for i := range s.members {
		s.members[i].Number = i
	}
	members, err := allMembers(t.Context(), s, `{"id": "a"}`)
	if err != nil || len(members) != 2500 {
		t.Fatalf("%d members, %v", len(members), err)
	}
	for _, members := range [][]cohort.Member{nil, {}, members} {
		text, err := json.Marshal(Letter{drivers.DeadLetter{ID: "a.end"}, members})
		var back Letter
		if err != nil || json.Unmarshal(text, &back) != nil || back.ID != "a.end" || len(back.Members) != len(members) ||
			strings.Contains(string(text), "members") != (members != nil) {
			t.Errorf("%d members: %.500s, %v", len(members), text, err)
		}
	}
	large := strings.Repeat("x", 1<<20)
	for i := range s.members {
		s.members[i].Result = large
	}
	for ended, want := range map[string]string{`{"id": "a"}`: "over 32 MiB", `{"id": "b"}`: "not found", "x": "Guesthand-Cohort-End"} {
		if members, err := allMembers(t.Context(), s, ended); members != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %d members, %v", ended, len(members), err)
		}
	}
}
