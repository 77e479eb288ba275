package trees

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// This file adds a tree to the list of cancelled ones. A tree stays there until the list needs its room.

const (
	// Limited tokens may fill half of the list, and all with the same limit may have maxOfLimit entries for each customer. One customer may
	// take only as much of that half as stays free for others.
	maxOfLimit = 1000
	// A full list looks for searchTime for its oldest trees that have ended without dead letters, and drops up to dropAtOnce. If it finds
	// none, it drops trees that were cancelled more than minLife ago.
	searchTime  = 5 * time.Second
	dropAtOnce  = 8
	searchAgain = 10 * time.Minute
	minLife     = 30 * 24 * time.Hour
)

// add stores a cancellation at each broker, and applies it here.
func (t *Trees) add(ctx context.Context, one cancellation) error {
	if len(t.cancelled.lists) == 0 {
		return fmt.Errorf("no broker can store that a tree is cancelled; name one that can under [store]: %w", drivers.ErrUnsupported)
	}
	for _, stored := range t.cancelled.lists {
		if err := addTo(ctx, stored, one, t.isOver); err != nil {
			return fmt.Errorf("the tree could not be marked as cancelled: %w", err)
		}
	}
	return nil
}

// isOver reports whether a tree is known to have no message that could still run, not even after a replay.
func (t *Trees) isOver(ctx context.Context, mark string) bool {
	if t.staying.has(mark) {
		return false
	}
	found, err := t.Tree(ctx, Query{ID: mark})
	over := err == nil && found.Ended && found.Dead == 0 && len(found.Silent)+len(found.Missing) == 0
	if !over && ctx.Err() == nil {
		t.staying.add(mark)
	}
	return over
}

// staying has the trees that were found not to be over, so that the next search gets beyond them. It forgets all of them after searchAgain.
type staying struct {
	mu    sync.Mutex
	marks map[string]bool
	since time.Time
}

func (s *staying) has(mark string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.since) > searchAgain {
		s.marks, s.since = map[string]bool{}, time.Now()
	}
	return s.marks[mark]
}

// add must follow a call of has.
func (s *staying) add(mark string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.marks[mark] = true
}

func addTo(ctx context.Context, stored *sharedlist.List[list], one cancellation, isOver func(context.Context, string) bool) error {
	if err := stored.Refresh(ctx); err != nil {
		return err
	}
	over := map[string]bool{}
	if now := stored.Now(); !now.has(one) {
		searching, cancel := context.WithTimeout(ctx, searchTime)
		defer cancel()
		for _, other := range now.inTheWayOf(one) {
			if searching.Err() == nil && len(over) < dropAtOnce && isOver(searching, other.Tree) {
				over[other.Tree] = true
			}
		}
	}
	return stored.Change(ctx, func(l *list) error {
		if l.has(one) {
			return nil
		}
		l.Trees = slices.DeleteFunc(l.Trees, func(c cancellation) bool { return over[c.Tree] })
		for rivals := l.inTheWayOf(one); rivals != nil; rivals = l.inTheWayOf(one) {
			if len(rivals) == 0 || time.Since(rivals[0].time()) <= minLife {
				return fmt.Errorf("too many trees that have not ended, or have dead letters, were cancelled within 30 days; "+
					"cancel the messages one by one, or pause their job: %w", drivers.ErrQuota)
			}
			l.Trees = slices.DeleteFunc(l.Trees, rivals[0].is)
		}
		l.Trees = append(l.Trees, one)
		return nil
	})
}

func (c cancellation) is(other cancellation) bool {
	return c.Tree == other.Tree && c.equals(other.limit)
}

func (l list) has(one cancellation) bool { return slices.ContainsFunc(l.Trees, one.is) }

// inTheWayOf returns nil if the list has room for another entry. Otherwise it returns the entries that share that room, the oldest first.
func (l list) inTheWayOf(one cancellation) []cancellation {
	alike, limited := []cancellation{}, []cancellation{}
	for _, other := range l.Trees {
		if len(other.Places) > 0 {
			limited = append(limited, other)
		}
		if other.equals(one.limit) && other.Of == one.Of {
			alike = append(alike, other)
		}
	}
	sizeWith := func(others []cancellation) int {
		text, _ := json.Marshal(list{append(slices.Clip(others), one)}) // these types always have a text
		return len(text)
	}
	switch isLimited := len(one.Places) > 0; {
	case isLimited && len(alike) >= maxOfLimit:
		return alike
	case one.Of != "" && len(alike) > 0 && sizeWith(alike) > sharedlist.MaxBytes/2-sizeWith(limited):
		return alike
	case isLimited && sizeWith(limited) > sharedlist.MaxBytes/2:
		return limited
	case sizeWith(l.Trees) > sharedlist.MaxBytes:
		return l.Trees
	}
	return nil
}
