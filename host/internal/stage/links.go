package stage

import (
	"encoding/json"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/ledger"
)

const (
	// maxLinked is how many follow-up messages the ledger's row of a run names, and also how many new cohorts.
	maxLinked = 50
	// maxLinkedID is the length of the longest id that a row takes from a header, in bytes.
	maxLinkedID = 1024
)

// Sent notes for the ledger that a broker or a cohort has taken a follow-up message.
func (a *Attempt) Sent(m ledger.Link) {
	sent := a.ownLinks()
	if len(sent.FollowUps) == maxLinked {
		sent.More++
		return
	}
	sent.FollowUps = append(sent.FollowUps, m)
}

// Opened notes for the ledger that the run has opened a cohort.
func (a *Attempt) Opened(cohort string) {
	sent := a.ownLinks()
	if len(sent.Opened) == maxLinked {
		sent.More++
		return
	}
	sent.Opened = append(sent.Opened, cohort)
}

func (a *Attempt) ownLinks() *ledger.Links {
	if a.sent == nil {
		a.sent = &ledger.Links{}
	}
	return a.sent
}

// links returns the links of the attempt's row, or nil. Most attempts have none, and allocate nothing here.
func (a *Attempt) links() *ledger.Links {
	sent := a.sent
	if sent == nil && len(a.Headers) == 0 && a.end.MergedInto == "" {
		return nil
	}
	var l ledger.Links
	if sent != nil {
		l = *sent
	}
	l.Parent = linkTo("", idIn(a.Headers, abi.HeaderParent))
	l.ResentFrom = linkTo("", idIn(a.Headers, abi.HeaderResentFrom))
	l.MergedInto = linkTo(a.Queue.Name, a.end.MergedInto)
	l.Cohort = idIn(a.Headers, abi.HeaderCohort)
	l.Closes = closedCohort(a.Headers)
	hasMessages := sent != nil || l.Parent != nil || l.ResentFrom != nil || l.MergedInto != nil
	if !hasMessages && l.Cohort == "" && l.Closes == "" {
		return nil
	}
	found := l // only this copy is on the heap
	return &found
}

func linkTo(queue, id string) *ledger.Link {
	if id == "" {
		return nil
	}
	return &ledger.Link{Queue: queue, ID: id}
}

// idIn returns the value of a header, or "". Hosts set these headers, so they have this spelling.
func idIn(h drivers.Header, name string) string {
	values := h[name]
	if len(values) == 0 || len(values[0]) > maxLinkedID {
		return ""
	}
	return values[0]
}

// closedCohort returns the id of the cohort that a message closes, or "".
func closedCohort(h drivers.Header) string {
	values := h[abi.HeaderCohortEnd]
	if len(values) == 0 {
		return ""
	}
	var summary struct{ ID string }
	if json.Unmarshal([]byte(values[0]), &summary) != nil || len(summary.ID) > maxLinkedID { // no host has written it
		return ""
	}
	return summary.ID
}
