package resultstore

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

const (
	// noResult is the value of Guesthand-Result with which a sender says that it will not ask for the result.
	noResult = "none"
	// maxDelay bounds how much longer the label of a delayed message is kept.
	maxDelay = 10 * 365 * 24 * time.Hour
	// firstSendTime is how long a duplicate waits for the label of a first message that is just being sent.
	firstSendTime = time.Second
	// shortestKeyTime is the least time for which a broker remembers a key.
	shortestKeyTime = 2 * time.Minute
)

// Label is what is known of a message from its send.
type Label struct {
	Ref
	Sent time.Time `json:"sent"`
	Due  time.Time `json:"due,omitzero"`
	// Customer leads an erasure to the label, and In is then the message's queue. Older hosts note neither.
	Customer string `json:"customer,omitempty"`
	In       string `json:"in,omitempty"`
	// Superseded is true if the message's id was sent again for its job.
	Superseded bool `json:"-"`
}

// Unique reports whether the message's id was made for this send, so that no other message has it.
func (r Ref) Unique() bool { return r.ID == r.Ticket }

// Unique is Ref.Unique, unless a sender has used that id again.
func (l Label) Unique() bool { return l.Ref.Unique() && !l.Superseded }

// idKey is the key of the latest send with an id. job may be "".
func idKey(queue, job, id string) key { return keyOf("id", queue, job, id) }

func ticketKey(r Ref) key { return keyOf("ticket", r.Queue, r.Job, r.Ticket) }

func duplicateKey(queue, job, key string) key { return keyOf("key", queue, job, key) }

func wantsNoResult(h drivers.Header) bool {
	value, _ := h.Get(abi.HeaderResult)
	return value == noResult
}

// Stamp returns a message with a ticket, unless it needs none. A message without an id gets its ticket as the id.
func Stamp(m drivers.Message) (drivers.Message, error) {
	result, _ := m.Headers.Get(abi.HeaderResult)
	if result != "" && result != noResult {
		return m, fmt.Errorf("header %s: %.64q is not known; write %s, or leave the header out: %w",
			abi.HeaderResult, result, noResult, drivers.ErrInvalid)
	}
	ticket, _ := m.Headers.Get(abi.HeaderTicket)
	if len(ticket) > drivers.MaxName {
		return m, fmt.Errorf("ticket of %d bytes, at most %d: %w", len(ticket), drivers.MaxName, drivers.ErrInvalid)
	}
	id := m.ID
	if id == "" {
		headerID, _ := m.Headers.Get(abi.HeaderID)
		eventID, _ := m.Headers.Get(abi.HeaderCEID)
		id = cmp.Or(headerID, eventID)
	}
	if id == "" && result == noResult { // the driver's id tells it from all others
		return m, nil
	}
	if id == "" || ticket == "" {
		fresh, err := uuid.NewV7()
		if err != nil {
			return m, err
		}
		text := fresh.String()
		id, ticket = cmp.Or(id, text), cmp.Or(ticket, text)
	}
	m.ID, m.Headers = id, m.Headers.Clone()
	m.Headers.Set(abi.HeaderTicket, ticket)
	return m, nil
}

// Sent notes stamped messages that were sent from the time began on, and completes the broker's answers with tickets. A
// duplicate gets the id and ticket of the first message with its key.
func (s *Store) Sent(ctx context.Context, queue string, ms []drivers.Message, sent []drivers.Sent, began time.Time) {
	var entries []entry
	var duplicates []int
	for i, m := range ms {
		ticket, _ := m.Headers.Get(abi.HeaderTicket)
		switch {
		case sent[i].Err != nil || ticket == "":
		case sent[i].Duplicate && keyOfMessage(m) != ticket: // with the ticket as its key, the duplicate is this very send
			duplicates = append(duplicates, i)
		case !wantsNoResult(m.Headers):
			sent[i].ID, sent[i].Ticket = m.ID, ticket
			entries = s.appendLabels(entries, m, Label{Ref: Ref{queue, m.Job, m.ID, ticket}, Sent: began.UTC()})
		}
	}
	var giveUp <-chan struct{}
	if due, ok := ctx.Value(dueKey{}).(time.Time); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, due)
		defer cancel()
		giveUp = ctx.Done()
	}
	s.putUntil(giveUp, &s.usual, entries)
	patience := time.Now().Add(firstSendTime)
	inParallel(len(duplicates), func(n int) error {
		i := duplicates[n]
		if first := s.first(ctx, queue, ms[i], sent[i].ID, patience); first != nil {
			sent[i].ID, sent[i].Ticket = first.ID, first.Ticket
		}
		return nil
	})
}

type dueKey struct{}

// WaitUntil returns a context for a send whose caller must answer by a time, even if the store hangs. It bounds only how long Sent
// waits for the store, and not the send itself.
func WaitUntil(ctx context.Context, due time.Time) context.Context {
	return context.WithValue(ctx, dueKey{}, due)
}

func keyOfMessage(m drivers.Message) string {
	key, _ := m.Headers.Get(abi.HeaderKey)
	return cmp.Or(m.Key, key)
}

func (s *Store) appendLabels(entries []entry, m drivers.Message, l Label) []entry {
	due := m.NotBefore
	if text, ok := m.Headers.Get(abi.HeaderNotBefore); ok && due.IsZero() {
		due, _ = drivers.ParseTime(text) // the driver has accepted it
	}
	// A label expires before the end, so that it never says of an ended message that it still waits.
	ttl := s.o.Keep
	if delay := time.Until(due); delay > 0 {
		l.Due = time.Now().Add(min(delay, maxDelay)).UTC()
		if s.shared == nil { // in a bucket, an entry that outlasts its page of the log could no longer be dropped
			ttl += min(delay, maxDelay)
		}
	}
	if s.o.Customer != nil {
		l.Customer = s.o.Customer(l.Queue, &drivers.Delivery{Job: m.Job, Headers: m.Headers, Payload: m.Payload})
	}
	if l.Customer != "" {
		l.In = l.Queue
	}
	text, err := json.Marshal(l)
	if err != nil {
		s.warn("could not note a sent message", err)
		return entries
	}
	holder := s.o.holderOf(l.Ref)
	entries = append(entries, entry{idKey(l.Queue, "", l.ID), text, ttl, holder})
	if !l.Unique() {
		entries = append(entries, entry{idKey(l.Queue, l.Job, l.ID), text, ttl, holder}, entry{ticketKey(l.Ref), text, ttl, holder})
	}
	if key := keyOfMessage(m); key != "" && key != l.Ticket {
		entries = append(entries, entry{duplicateKey(l.Queue, l.Job, key), text, ttl, holder})
	}
	return entries
}

// first returns the message of which m is a duplicate, or nil. id is that message's if the broker has named it. Until the
// time patience, it waits for a label that is missing, or that may be of an earlier message with the key.
func (s *Store) first(ctx context.Context, queue string, m drivers.Message, id string, patience time.Time) *Label {
	if wantsNoResult(m.Headers) {
		patience = time.Time{}
	}
	for {
		l, err := s.label(ctx, queue, duplicateKey(queue, m.Job, keyOfMessage(m)))
		if err != nil {
			s.warn("could not look up the first message of a duplicate", err)
			return nil
		}
		if l != nil && id != "" && l.ID != id {
			l = nil
		}
		if l != nil && (id != "" || time.Since(l.Sent) < shortestKeyTime) || time.Now().After(patience) {
			return l
		}
		if !clock.Sleep(ctx, pageEvery) {
			return nil
		}
	}
}

// Latest returns the latest send with an id, or nil if none is known. Unless job is "", only that job counts.
func (s *Store) Latest(ctx context.Context, queue, job, id string) (*Label, error) {
	l, err := s.label(ctx, queue, idKey(queue, "", id))
	if l == nil || job == "" || l.Job == job {
		return l, err
	}
	return s.label(ctx, queue, idKey(queue, job, id))
}

// Label returns the label of the send with r's ticket, or nil if no send with its id is known. If only another send with
// the id is known, the label has no time.
func (s *Store) Label(ctx context.Context, r Ref) (*Label, error) {
	latest, err := s.Latest(ctx, r.Queue, r.Job, r.ID)
	if latest == nil || latest.Ticket == r.Ticket {
		return latest, err
	}
	own, err := s.label(ctx, r.Queue, ticketKey(r))
	own = cmp.Or(own, &Label{Ref: r})
	own.Superseded = true
	return own, err
}

func (s *Store) label(ctx context.Context, queue string, k key) (*Label, error) {
	text, err := s.get(ctx, k)
	if text == nil {
		return nil, err
	}
	l := &Label{Ref: Ref{Queue: queue}}
	if err := decode("the label of a message", text, l); err != nil {
		return nil, err
	}
	return l, nil
}
