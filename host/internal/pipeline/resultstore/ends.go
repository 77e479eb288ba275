package resultstore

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
	// Erased is true if the end only says that the message's customer was erased. Late is true if the message had ended by then.
	Erased bool `json:"erased,omitempty"`
	Late   bool `json:"late,omitempty"`
	// Ahead is what KeepAhead has stored of Row.Result.
	Ahead Parts `json:"-"`
}

// Parts says which entries hold a large result. Name keeps them apart from those of another run.
type Parts struct {
	Count int    `json:"parts,omitempty"`
	Name  string `json:"name,omitempty"`
}

func (p Parts) key(i int) key { return keyOf("part", p.Name, strconv.Itoa(i)) }

// head begins the entry of an end. A line break and a small result follow it.
type head struct {
	End
	Parts
	// Early marks a copy that leads an erasure to the parts, also if the end itself never comes.
	Early bool `json:"early,omitempty"`
}

// Keep stores ends before the settlements of their messages, so that a crash repeats a message instead of losing its result.
// This host answers with an end only after Settled, when its ledger and the broker agree with the answer.
func (s *Store) Keep(ends []End) {
	var entries []entry
	for _, e := range ends {
		s.waiters.hold(e.Ref.key())
		entries = s.appendEnd(entries, e)
	}
	s.put(&s.usual, entries)
}

// KeepAhead stores the large result of an end, so that only the caller waits for that. Keep needs the returned value as End.Ahead.
func (s *Store) KeepAhead(e End) Parts {
	holder := s.o.holderOf(e.Ref)
	entries, parts := s.appendParts(nil, e.Row.Result, holder)
	if parts.Count > 0 {
		s.put(&s.bulky, s.appendHead(entries, keyOf("ahead", parts.Name), head{End: e, Parts: parts, Early: true}, nil))
	}
	return parts
}

// Settled follows Keep for each end, whatever the broker has answered.
func (s *Store) Settled(r Ref) { s.waiters.release(r.key()) }

func (s *Store) appendEnd(entries []entry, e End) []entry {
	h, result := head{End: e, Parts: e.Ahead}, e.Row.Result
	if h.Count == 0 {
		entries, h.Parts = s.appendParts(entries, result, s.o.holderOf(e.Ref))
	}
	if h.Lost = h.Lost || s.tooLarge(result); h.Lost || h.Count > 0 {
		result = nil
	}
	return s.appendHead(entries, e.Ref.key(), h, result)
}

func (s *Store) appendHead(entries []entry, k key, h head, result []byte) []entry {
	h.Row.Result = nil
	text, err := json.Marshal(h)
	if err != nil {
		s.warn("could not keep the result of a message", err)
		return entries
	}
	return append(entries, entry{k, slices.Concat(text, []byte("\n"), result), s.o.Keep, s.o.holderOf(h.Ref)})
}

func (s *Store) tooLarge(result []byte) bool { return int64(len(result)) > s.o.Max/4 }

// appendParts adds no entry for a result that fits into its end, or that is too large to keep.
func (s *Store) appendParts(entries []entry, result []byte, of holder) (all []entry, p Parts) {
	if len(result) <= smallResult || s.tooLarge(result) {
		return entries, p
	}
	p.Name = rand.Text()
	for part := range slices.Chunk(result, partSize) {
		entries = append(entries, entry{p.key(p.Count), part, s.o.Keep + time.Minute, of})
		p.Count++
	}
	return entries, p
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
	for i := 0; i < h.Count && !h.Lost; i++ {
		part, err := s.get(ctx, h.Parts.key(i))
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
	if h.Erased {
		h.Row.ID, h.Row.Queue, h.Row.Job = r.ID, r.Queue, r.Job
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
