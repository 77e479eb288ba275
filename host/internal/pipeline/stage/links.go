package stage

import (
	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const (
	// maxLinked is how many follow-up messages the ledger's row of a run names, and also how many groups of them.
	maxLinked = 50
	// MaxLinkedID is the length of the longest id that a row takes from a header, in bytes.
	MaxLinkedID = 1024
)

// Sent notes for the ledger that a follow-up message was sent.
func (a *Attempt) Sent(m ledger.Link) {
	sent := a.ownLinks()
	switch {
	case len(sent.FollowUps) < maxLinked:
		sent.FollowUps = append(sent.FollowUps, m)
	case !m.Duplicate: // its tree would wait for it
		sent.More++
	}
}

// Opened notes for the ledger that the run has opened a group of messages.
func (a *Attempt) Opened(id string) {
	sent := a.ownLinks()
	if len(sent.Opened) == maxLinked {
		sent.More++
		return
	}
	sent.Opened = append(sent.Opened, id)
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
	if sent == nil && (a.Plain() || len(a.Headers) == 0) && a.end.MergedInto == "" {
		return nil
	}
	var l ledger.Links
	if sent != nil {
		l = *sent
	}
	l.Parent = linkTo("", IDIn(a.Headers, abi.HeaderParent))
	l.ResentFrom = linkTo("", IDIn(a.Headers, abi.HeaderResentFrom))
	l.MergedInto = linkTo(a.Queue.Name, a.end.MergedInto)
	if sent == nil && l.Parent == nil && l.ResentFrom == nil && l.MergedInto == nil {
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

// IDIn returns the id in a header for a link, or "". Hosts set these headers, so they have this spelling.
func IDIn(h drivers.Header, name string) string {
	values := h[name]
	if len(values) == 0 || len(values[0]) > MaxLinkedID {
		return ""
	}
	return values[0]
}
