package resultstore

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// replayKey names the note that the dead letter of an end was replayed. The note has its own entry, because rewriting the end
// could replace the end of the message's next run.
func (e *End) replayKey() key {
	return keyOf("replayed", e.Ref.Queue, e.Ref.Job, e.Ref.Ticket, strconv.FormatInt(e.Row.Finished.UnixNano(), 10))
}

// Replayed reports whether an end is a death whose letter was replayed through Letters.
func (s *Store) Replayed(ctx context.Context, e *End) (bool, error) {
	note, err := s.get(ctx, e.replayKey())
	return note != nil, err
}

// Letters are the dead letters of a queue. They note each replay, because not every broker can find a replayed message, and
// its sender must not get the earlier death as the end.
type Letters struct {
	drivers.DeadLetters
	drivers.Queue // readers ask for its Caps
	Name          string
	Store         *Store

	// A broker that cannot browse reads all its letters again for a repeated GetDead, and for each letter that it misses.
	found  sync.Map    // from an entry to the Ref of its letter, until the letter is replayed or dropped
	missed atomic.Bool // a letter was not found there
}

// GetDead implements drivers.DeadLetters.
func (d *Letters) GetDead(ctx context.Context, entryOrID string) ([]drivers.DeadLetter, error) {
	letters, err := d.DeadLetters.GetDead(ctx, entryOrID)
	if len(letters) == 1 && letters[0].Entry == entryOrID {
		l := &letters[0]
		ref, _ := RefOf(d.Name, &drivers.Delivery{ID: l.ID, Job: l.Job, Headers: l.Headers})
		d.found.Store(l.Entry, ref)
	}
	return letters, err
}

// DropDead implements drivers.DeadLetters.
func (d *Letters) DropDead(ctx context.Context, entry string) error {
	d.found.Delete(entry)
	return d.DeadLetters.DropDead(ctx, entry)
}

// ReplayDead implements drivers.DeadLetters. A replay does not fail for the sake of its note.
func (d *Letters) ReplayDead(ctx context.Context, entry string) error {
	death, unknown := d.death(ctx, entry)
	if err := d.DeadLetters.ReplayDead(ctx, entry); err != nil {
		return err
	}
	if unknown != nil {
		d.Store.warn("could not note the replay of a dead letter; a wait for its message may report the earlier failure", unknown)
	}
	if death != nil {
		d.Store.noteReplay(death)
	}
	return nil
}

func (s *Store) noteReplay(death *End) {
	s.put(&s.usual, []entry{{death.replayKey(), []byte("{}"), s.o.Keep, s.o.holderOf(death.Ref)}})
}

// death returns the kept end that belongs to a dead letter, or nil.
func (d *Letters) death(ctx context.Context, entry string) (*End, error) {
	if _, known := d.found.Load(entry); !known && !d.missed.Load() {
		if _, err := d.GetDead(ctx, entry); err != nil {
			d.missed.Store(errors.Is(err, drivers.ErrNotFound) && !d.Info().Caps.BrowseDead)
			return nil, err
		}
	}
	found, _ := d.found.LoadAndDelete(entry)
	ref, _ := found.(Ref)
	if ref.Ticket == "" {
		return nil, nil
	}
	end, err := d.Store.stored(ctx, ref)
	if end == nil || end.Row.Settlement != ledger.DeadLettered {
		return nil, err
	}
	return end, nil
}
