package standin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// madeUpCohort is the id of a cohort whose sample names none. The test kits use it too.
const madeUpCohort = "000000000000000000000001"

// Member is a member of a cohort in a sample. Each field is optional.
type Member struct {
	cohort.Member
	Number *int    `json:"number"` // the default is its place in the list
	Result Content `json:"result"`
}

// Members returns a sample's members as a host has them. The list is not nil.
func Members(listed []Member) ([]cohort.Member, error) {
	all := make([]cohort.Member, len(listed))
	for i, l := range listed {
		m := l.Member
		m.Number, m.State, m.Result = *cmp.Or(l.Number, &i), cmp.Or(m.State, "succeeded"), l.Result.text
		switch {
		case !slices.Contains(cohort.States, m.State):
			return nil, fmt.Errorf("the state %q is not one of %q", m.State, cohort.States)
		case l.Result.Set && m.Binary != nil:
			return nil, errors.New("result and result_base64 mean the same; write one of them")
		case m.Number < 0 || i > 0 && m.Number <= all[i-1].Number:
			return nil, fmt.Errorf("the number %d is out of order; the numbers rise from 0", m.Number)
		}
		all[i] = m
	}
	return all, nil
}

// Close makes a message the closing one of a cohort with these members, unless its headers name a cohort already.
func Close(in *engine.Input, members []cohort.Member) error {
	_, closes := in.Headers.Get(abi.HeaderCohortEnd)
	if _, belongs := in.Headers.Get(abi.HeaderCohort); closes || belongs {
		return nil
	}
	n := map[string]int{}
	for _, m := range members {
		n[m.State]++
	}
	ended, err := json.Marshal(cohort.Summary{ID: madeUpCohort, State: "done", Counts: cohort.Counts{Total: len(members),
		Waiting: n["waiting"], Succeeded: n["succeeded"], Dead: n["dead"], Cancelled: n["cancelled"]}})
	in.Headers[abi.HeaderCohortEnd] = []string{string(ended)}
	if len(in.Payload) == 0 {
		in.Payload = ended
	}
	return err
}
