//go:build !wasip1

package guesthandtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

const endHeader, memberHeader = "Guesthand-Cohort-End", "Guesthand-Cohort"

var states = []string{"waiting", "succeeded", "dead", "cancelled"}

// member is an item of the answer to cohort_members.
type member struct {
	guesthand.Member
	TooLarge bool `json:"too_large"`
}

// closeCohort fills in what the test has left out of the members, and makes the message their closing one if it names no cohort.
func (h *host) closeCohort() {
	for _, m := range h.m.Members {
		h.members = append(h.members, member{Member: m})
	}
	if h.members == nil && h.m.Members == nil {
		return
	}
	n := map[string]int{}
	for i := range h.members {
		m := &h.members[i]
		m.Number, m.State = cmp.Or(m.Number, i), cmp.Or(m.State, "succeeded")
		n[m.State]++
	}
	_, closes := h.header(endHeader)
	if _, belongs := h.header(memberHeader); closes || belongs {
		return
	}
	ended := fmt.Sprintf(`{"id":"%024d","name":"","state":"done","total":%d,"waiting":%d,"succeeded":%d,"dead":%d,"cancelled":%d}`,
		1, len(h.members), n["waiting"], n["succeeded"], n["dead"], n["cancelled"])
	header := map[string][]string{endHeader: {ended}}
	maps.Copy(header, h.m.Header)
	if h.m.Header = header; len(h.m.Payload) == 0 {
		h.m.Payload = []byte(ended)
	}
}

// listMembers answers the target `ID FROM` or `ID FROM STATE`.
func (h *host) listMembers(target string) ([]byte, int32) {
	id, rest, _ := strings.Cut(target, " ")
	number, state, _ := strings.Cut(rest, " ")
	from, err := strconv.Atoi(number)
	if err != nil || state != "" && !slices.Contains(states, state) {
		return nil, int32(guesthand.ErrMalformed)
	}
	own, _ := h.header(memberHeader)
	text, _ := h.header(endHeader)
	var ended guesthand.EndedCohort
	if closes := json.Unmarshal([]byte(text), &ended) == nil && id == ended.ID; id == "" || id != own && !closes {
		return nil, h.refuse("a message can only read the cohort that it closes or belongs to; give a closing message its members")
	}
	if h.members == nil && h.m.Members == nil {
		return nil, h.refuse(`only a host has cohorts; set Message.Members, or list "members" in the sample's entry`)
	}
	items := slices.DeleteFunc(slices.Clone(h.members), func(m member) bool { return m.Number < from || cmp.Or(state, m.State) != m.State })
	page, _ := json.Marshal(map[string][]member{"items": items}) // these types always fit
	return page, 0
}

// refuse notes why a call is not granted. As in a host, the run's error gets the reason.
func (h *host) refuse(why string) int32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.refusal = why
	return int32(guesthand.ErrNotGranted)
}
