package cohort

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// claimTime is how long other hosts leave stored messages to the host that has begun to send them.
const claimTime = 10 * time.Second

// ending is the end of a cohort. Its state and counts never change, so all copies of the closing message are equal.
type ending struct {
	State string `json:"state"`
	Counts
	At      time.Time `json:"at"`
	Claimed time.Time `json:"claimed"` // when a host last began to send the closing message
	Sent    bool      `json:"sent,omitempty"`
}

// ClosingID returns the id of a cohort's closing message.
func ClosingID(cohort string) string { return cohort + ".end" }

// Unsent reports whether an id is that of a closing message which has not been sent yet. It is also true if the store does not say.
func (s *Store) Unsent(ctx context.Context, message string) bool {
	id, closes := strings.CutSuffix(message, ClosingID(""))
	if !closes || !ValidID(id) {
		return false
	}
	h, err := s.heads.read(ctx, id, time.Now())
	return err != nil || (h.ID != "" && (h.End == nil || !h.End.Sent))
}

func (h *head) closingID() string { return ClosingID(h.ID) }

// ticket tells the closing message from that of a cohort that has had the same id, and was deleted.
func (l life) ticket() string { return l.key("end", "1") }

// stamp gives a closing message its ticket, so that its result is kept. One that a run has sent needs none.
func (l life) stamp(h drivers.Header) {
	if _, ofRun := h.Get(abi.HeaderParent); !ofRun {
		h.Set(abi.HeaderTicket, l.ticket())
	}
	l.root(h)
}

// root puts a message that no run has sent into the tree of its cohort.
func (l life) root(h drivers.Header) {
	if _, ofRun := h.Get(abi.HeaderParent); !ofRun {
		h.Set(tree.RootHeader, tree.Name(l.key("tree", "")))
	}
}

// Closing returns the closing message of a cohort that was opened with then, with the id and the ticket that it will have.
func Closing(c Status, then drivers.Message) drivers.Message {
	h := &head{ID: c.ID, Opened: c.Opened}
	then.ID, then.Job, then.Headers = h.closingID(), c.Then, then.Headers.Clone()
	h.life().stamp(then.Headers)
	return then
}

// finished reports whether nothing is left to send.
func (h *head) finished() bool { return h.End != nil && h.End.Sent && len(h.Unsent) == 0 }

// endIfDue ends a cohort that is complete, or whose time is over.
func (h *head) endIfDue(now time.Time) {
	n, letters := h.counts()
	cancelled, late := !h.Cancelled.IsZero(), now.After(h.Deadline)
	held := h.Hold && letters > 0
	end := &ending{Counts: n, At: now, Sent: h.Then == ""}
	switch {
	case h.End != nil:
		return
	case cancelled && (n.Waiting == 0 || late):
		end.State = "cancelled"
	case h.Sealed && n.Waiting == 0 && !held:
		end.State = "done"
	case late:
		end.State = "expired"
	default:
		return
	}
	h.End = end
}

// claimEnded reports whether another host may send what was claimed at a time. A claim from a fast clock must not last for hours.
func claimEnded(claimed, now time.Time) bool { return now.Sub(claimed).Abs() > claimTime }

// change edits a head, as cells.update does. If the cohort has then ended, it sends the closing message.
func (s *Store) change(ctx context.Context, known *head, edit func(*head) error) (*head, error) {
	var claimed, wasFinished bool
	h, err := s.heads.update(ctx, known.ID, known.ttl(), func(h *head) error {
		if h.life() != known.life() || h.Deleted {
			return Unknown(known.ID)
		}
		wasFinished = h.finished()
		if err := edit(h); err != nil {
			return err
		}
		now := time.Now().UTC()
		h.endIfDue(now)
		claimed = h.End != nil && !h.End.Sent && claimEnded(h.End.Claimed, now)
		if claimed {
			h.End.Claimed = now
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if claimed {
		err = s.sendClosing(ctx, h)
	} else if h.finished() && !wasFinished {
		err = s.index.retire(ctx, h.listed())
	}
	if err != nil { // the change itself stands
		s.o.Logger.Warn("could not close a cohort, trying again", logkey.Cohort, h.ID, logkey.Error, err)
	}
	return h, nil
}

// delayOf returns how long after the end of its cohort a closing message is due.
func delayOf(h drivers.Header) (time.Duration, error) {
	text, ok := h.Get(abi.HeaderCohortDelay)
	if !ok {
		return 0, nil
	}
	ms, err := strconv.ParseInt(text, 10, 64)
	if err != nil || ms < 0 || ms > abi.MaxDelay.Milliseconds() {
		return 0, Refuse(drivers.ErrInvalid, "header %s: %.40q is not a number of milliseconds up to 365 days; write 5000, for example",
			abi.HeaderCohortDelay, text)
	}
	return time.Duration(ms) * time.Millisecond, nil
}

func (s *Store) sendClosing(ctx context.Context, h *head) error {
	var closing Message
	if err := s.blobs.get(ctx, h, h.Closing, &closing); err != nil {
		return err
	}
	if closing.Erased || s.o.Erased(h.Queue, closing.asSent(h.Opened)) { // the erasure itself ends members, before it reaches the cohort
		return s.dropClosing(ctx, h, &closing)
	}
	summary, err := json.Marshal(Summary{h.ID, h.Name, h.End.State, h.End.Counts})
	if err != nil {
		return err
	}
	info, err := s.o.Queue(ctx, h.Queue)
	if err != nil {
		return err
	}
	m := closing.Plain()
	m.ID = h.closingID()
	m.Headers.Set(abi.HeaderCohortEnd, string(summary))
	once := h.life().ticket()
	if _, follows := tree.PlaceOf(closing.Headers); !follows {
		m.Headers.Set(tree.Header, tree.Place{Mark: tree.Name(once)}.String())
	}
	h.life().stamp(m.Headers)                                      // a released host may have opened the cohort
	if delay, err := delayOf(m.Headers); delay > 0 && err == nil { // only a released host opens a cohort with a bad one
		m.NotBefore = h.End.At.Add(delay)
	}
	if len(m.Payload) == 0 {
		m.Payload = summary
	}
	if info.Caps.Keys {
		m.Key = once
	}
	if err := s.sendTo(ctx, h.Queue, []drivers.Message{m}); err != nil {
		return err
	}
	_, err = s.change(ctx, h, func(h *head) error {
		if h.End != nil {
			h.End.Sent = true
		}
		return nil
	})
	return err
}

// Seal says that only members add to a cohort from now on. Before that, it does not end unless its time is over.
func (s *Store) Seal(ctx context.Context, id string) (Status, error) {
	return s.changeByID(ctx, id, func(h *head) error {
		h.Sealed = true
		return nil
	})
}

// Cancel makes the members of a cohort end without a run. Runs that have begun go on.
func (s *Store) Cancel(ctx context.Context, id string) (Status, error) {
	return s.changeByID(ctx, id, func(h *head) error {
		n, _ := h.counts()
		if h.End != nil && n.Waiting == 0 && h.Cancelled.IsZero() {
			return Refuse(ErrClosed, "cohort %s is %s, and has no waiting members to cancel", h.ID, h.state())
		}
		h.Cancelled = time.Now().UTC()
		return nil
	})
}

func (s *Store) changeByID(ctx context.Context, id string, edit func(*head) error) (Status, error) {
	h, err := s.head(ctx, id, time.Now())
	if err != nil {
		return Status{}, err
	}
	if h, err = s.change(ctx, h, edit); err != nil {
		return Status{}, err
	}
	return h.status(), nil
}
