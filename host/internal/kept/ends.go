package kept

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const (
	// partSize is the most bytes of a result in one entry, because brokers limit the size of values.
	partSize = 128 << 10
	// smallResult is the most bytes of a result in the entry of its end. A broker that refuses the parts still takes the end.
	smallResult = 16 << 10
)

// Ref names one send of a message. Job is the job that the message names, whichever handler runs it.
type Ref struct {
	Queue  string `json:"-"`
	Job    string `json:"job"`
	ID     string `json:"id"`
	Ticket string `json:"ticket,omitempty"`
}

// RefOf returns the name of a delivery. ok is false if no sender waits for its end.
func RefOf(queue string, d *drivers.Delivery) (r Ref, ok bool) {
	tickets := d.Headers[abi.HeaderTicket]
	if len(tickets) == 0 || tickets[0] == "" || wantsNoResult(d.Headers) {
		return r, false
	}
	return Ref{Queue: queue, Job: d.Job, ID: d.ID, Ticket: tickets[0]}, true
}

// The job is a part of the key, so that a token for one job cannot replace the result of another by sending its ticket.
func (r Ref) key() key { return keyOf("end", r.Queue, r.Job, r.Ticket) }

// End is how a message ended.
type End struct {
	Ref Ref        `json:"-"`
	Row ledger.Row `json:"row"`
	// Into is the message that runs in place of a merged one. Its ticket is "" if that is not known.
	Into *Ref `json:"into,omitempty"`
	// Lost is true if Row lacks its result, because that was too large or was dropped for newer ones.
	Lost bool `json:"lost,omitempty"`
	// Repeated is true if the last attempt had an earlier run, on a canary.
	Repeated bool `json:"repeated,omitempty"`
}

// head begins the entry of an end. A line break and a small result follow it.
type head struct {
	End
	// Parts is the number of further entries that hold a larger result. Name keeps them apart from those of another run.
	Parts int    `json:"parts,omitempty"`
	Name  string `json:"name,omitempty"`
}

func (h *head) partKey(i int) key { return keyOf("part", h.Name, strconv.Itoa(i)) }

// Keep stores ends before the settlements of their messages, so that a crash repeats a message instead of losing its result.
// This host answers with an end only after Settled, when its ledger and the broker agree with the answer.
func (s *Store) Keep(ends []End) {
	var entries []entry
	for _, e := range ends {
		s.waiters.hold(e.Ref.key())
		entries = s.appendEnd(entries, e)
	}
	s.put(entries)
}

// Settled follows Keep for each end, whatever the broker has answered.
func (s *Store) Settled(r Ref) { s.waiters.release(r.key()) }

func (s *Store) appendEnd(entries []entry, e End) []entry {
	h, result, holder := head{End: e}, e.Row.Result, s.o.holderOf(e.Ref)
	h.Row.Result = nil
	switch {
	case int64(len(result)) > s.o.Max/4:
		h.Lost, result = true, nil
	case len(result) > smallResult:
		h.Name = rand.Text()
		for part := range slices.Chunk(result, partSize) {
			entries = append(entries, entry{h.partKey(h.Parts), part, s.o.Keep + time.Minute, holder})
			h.Parts++
		}
		result = nil
	}
	text, err := json.Marshal(h)
	if err != nil {
		s.warn("could not keep the result of a message", err)
		return entries
	}
	return append(entries, entry{e.Ref.key(), slices.Concat(text, []byte("\n"), result), s.o.Keep, holder})
}

// End returns how a message ended, or nil if it has not, or if that is no longer kept.
func (s *Store) End(ctx context.Context, r Ref) (*End, error) {
	end, err := s.stored(ctx, r)
	if end != nil && s.waiters.held(r.key()) {
		return nil, nil
	}
	return end, err
}

// stored is End, also before the message's settlement.
func (s *Store) stored(ctx context.Context, r Ref) (*End, error) {
	value, err := s.get(ctx, r.key())
	if value == nil {
		return nil, err
	}
	text, result, _ := bytes.Cut(value, []byte("\n"))
	var h head
	if err := decode("the result of message "+r.ID, text, &h); err != nil {
		return nil, err
	}
	for i := 0; i < h.Parts && !h.Lost; i++ {
		part, err := s.get(ctx, h.partKey(i))
		if err != nil {
			return nil, err
		}
		result, h.Lost = append(result, part...), part == nil
	}
	if !h.Lost && len(result) > 0 {
		h.Row.Result = result
	}
	if h.Into != nil {
		h.Into.Queue = r.Queue
	}
	h.Ref = r
	return &h.End, nil
}

func decode(what string, text []byte, into any) error {
	if err := stored.Check(what, text, Format); err != nil {
		return err
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("%s is damaged: %w", what, err)
	}
	return nil
}
