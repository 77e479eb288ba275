package deadroom

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"
	"unique"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/largest"
	"github.com/guesthand/guesthand/host/internal/dead"
	"github.com/guesthand/guesthand/host/internal/diagnose/fill"
)

const (
	// spareBytes is the most that the hosts leave free of a broker's bound in bytes. They leave at most half of it.
	spareBytes = 256 << 20
	// passes is into how many parts the spare room is divided. One part may pass a host's gate between two looks.
	passes = 32
	// stepLetters is the most letters that one step reads, and the most that it drops. stepTime is how long it may take.
	stepLetters = 2048
	stepTime    = time.Minute
	// parallel is how many letters are dropped at once.
	parallel = 16
	// tolerance is the part of the limit by which a host's list of letters may always differ from the broker's count.
	tolerance = 64
)

type queue interface {
	drivers.Queue
	drivers.DeadLetters
}

// sizer is a queue whose broker may also bound the bytes of its dead letters.
type sizer interface {
	DeadSize(ctx context.Context) (drivers.BucketSize, error)
}

// room keeps the dead letters of one queue within their limit. Only look uses the fields below the gate.
type room struct {
	*gate
	deadMax  int64 // 0: any number
	gauge    *fill.Gauge
	holderOf func(drivers.DeadLetter) string

	letters []letter // oldest first; empty while the room is less than half full
	after   string   // the entry that was read last
	reread  bool     // letters was begun anew, and nothing was dropped since
}

type letter struct {
	entry  string
	holder unique.Handle[string]
	bytes  int64
}

func newRoom(deadMax int, gauge *fill.Gauge, holderOf func(drivers.DeadLetter) string) *room {
	return &room{gate: newGate(), deadMax: int64(deadMax), gauge: gauge, holderOf: holderOf}
}

// sizeOf returns about how many bytes a letter takes at a broker.
func sizeOf(l drivers.DeadLetter) int64 {
	const fixed = 1024
	size := fixed + len(l.Payload)
	for _, values := range l.Headers {
		for _, v := range values {
			size += len(v)
		}
	}
	for _, e := range l.Errors {
		size += len(e.Text) + len(e.Log)
	}
	return int64(size)
}

// state says how full a room is. The broker drops letters itself beyond limit plus spare.
type state struct{ used, limit, spare amount }

// within reports whether the room has at most a share of its limit, plus a share of its spare room.
func (s state) within(limit, spare float64) bool {
	return float64(s.used.letters) <= limit*float64(s.limit.letters)+spare*float64(s.spare.letters) &&
		float64(s.used.bytes) <= limit*float64(s.limit.bytes)+spare*float64(s.spare.bytes)
}

func (r *room) measure(ctx context.Context, q queue) (s state, err error) {
	size := drivers.BucketSize{MaxKeys: q.Info().DeadMax}
	if sized, ok := q.(sizer); ok {
		size, err = sized.DeadSize(ctx)
	} else if size.MaxKeys > 0 {
		var n drivers.Counts
		n, err = q.Counts(ctx)
		size.Keys = n.Dead
	}
	s = state{used: amount{int64(size.Keys), size.Bytes}, limit: amount{unbounded, unbounded}, spare: amount{unbounded, unbounded}}
	if bound := int64(size.MaxKeys); bound > 0 {
		s.limit.letters = bound - min(spareLetters, bound/4)
		if r.deadMax > 0 {
			s.limit.letters = min(s.limit.letters, r.deadMax)
		}
		s.spare.letters = min(spareLetters, bound-s.limit.letters)
	}
	if size.MaxBytes > 0 {
		s.spare.bytes = min(spareBytes, size.MaxBytes/2)
		s.limit.bytes = size.MaxBytes - s.spare.bytes
	}
	return s, err
}

// look drops letters until the room is within its limit, and lets new ones pass as soon as that is near.
func (r *room) look(ctx context.Context, q queue) (err error) {
	for more := true; more && err == nil; {
		one, cancel := context.WithTimeout(ctx, stepTime)
		more, err = r.step(one, q)
		cancel()
	}
	r.reread = false
	return err
}

func (r *room) step(ctx context.Context, q queue) (more bool, err error) {
	s, err := r.measure(ctx, q)
	if err != nil {
		return false, err
	}
	pass := amount{max(1, s.spare.letters/passes), max(1, s.spare.bytes/passes)}
	if s.within(1, 0.25) {
		r.allow(pass)
	}
	if s.within(0.5, 0) {
		r.letters, r.after = nil, ""
		return false, nil
	}
	if more, err := r.read(ctx, q); more || err != nil || s.within(1, 0) {
		return more, err
	}
	now, err := r.measure(ctx, q)
	if err != nil {
		return false, err
	}
	// Letters come and go while they are read, so only what both counts have is certain.
	most := max(s.used.letters, now.used.letters)
	s.used = amount{min(s.used.letters, now.used.letters), min(s.used.bytes, now.used.bytes)}
	if !r.reread && r.misleads(s, most) {
		r.letters, r.after, r.reread = nil, "", true
		return true, nil
	}
	victims := r.victims(s)
	if len(victims) == 0 {
		if s.within(1, 0) {
			return true, nil // another host has made room
		}
		r.allow(pass) // the broker counts letters that it does not list
		return false, nil
	}
	r.reread = false
	return true, r.drop(ctx, q, victims)
}

// read adds new letters to the list, and reports whether there may be more.
func (r *room) read(ctx context.Context, q queue) (more bool, err error) {
	n := 0
	err = dead.Read(ctx, q, r.after, func(l drivers.DeadLetter) bool {
		r.letters = append(r.letters, letter{l.Entry, unique.Make(r.holderOf(l)), sizeOf(l)})
		r.after = l.Entry
		n++
		return n < stepLetters
	})
	return n == stepLetters, err
}

func (r *room) held(weight func(letter) int64) map[unique.Handle[string]]int64 {
	held := map[unique.Handle[string]]int64{}
	for _, l := range r.letters {
		held[l.holder] += weight(l)
	}
	return held
}

func byNumber(letter) int64  { return 1 }
func byBytes(l letter) int64 { return l.bytes }

// misleads reports whether the list is so wrong that it could choose a small holder. It still has the letters that others have
// replayed or dropped, and can lack those that a broker has shown later than newer ones. most is the broker's highest count.
func (r *room) misleads(s state, most int64) bool {
	known, first, _ := largest.Sum(r.held(byNumber))
	slack := min(s.limit.letters, most) / tolerance
	return s.used.letters-known > slack || known-most > max(first/4, slack)
}

// victims takes the letters out of the list that must go.
func (r *room) victims(s state) (entries []string) {
	weight := byNumber
	need := min(s.used.letters, int64(len(r.letters))+s.limit.letters/tolerance) - s.limit.letters
	if s.used.bytes > s.limit.bytes {
		weight = byBytes
		total, _, _ := largest.Sum(r.held(weight))
		need = largest.Scale(s.used.bytes-s.limit.bytes, total, s.used.bytes)
	}
	cut := largest.NewCut(r.held(weight), need)
	r.letters = slices.DeleteFunc(r.letters, func(l letter) bool {
		goes := len(entries) < stepLetters && cut.Take(l.holder, weight(l))
		if goes {
			entries = append(entries, l.entry)
		}
		return goes
	})
	return entries
}

// drop deletes letters as their broker would. Hosts choose the same ones, so a letter that is gone has made its room too.
func (r *room) drop(ctx context.Context, q queue, entries []string) error {
	var dropped atomic.Int64
	var calls errgroup.Group
	calls.SetLimit(parallel)
	for _, entry := range entries {
		calls.Go(func() error {
			err := q.DropDead(ctx, entry)
			if err == nil {
				dropped.Add(1)
			} else if errors.Is(err, drivers.ErrNotFound) {
				return nil
			}
			return err
		})
	}
	err := calls.Wait()
	r.gauge.Dropped(int(dropped.Load()))
	return err
}
