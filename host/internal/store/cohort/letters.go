package cohort

import (
	"context"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// Letters are the dead letters of a queue. They tell cohorts when a member is replayed or dropped.
type Letters struct {
	drivers.DeadLetters
	drivers.Queue // readers ask for its Caps
	Store         *Store
}

// member returns the member that a dead letter is, or nil.
func (d Letters) member(ctx context.Context, entry string) (*End, error) {
	if d.Store.index.surelyUnused(ctx) {
		return nil, nil
	}
	letters, err := d.GetDead(ctx, entry)
	for _, l := range letters {
		if ref, isMember := RefOf(l.Headers); isMember && l.Entry == entry {
			ref.Replays = l.Replays
			m := &drivers.Delivery{ID: l.ID, Job: l.Job, Headers: l.Headers, Payload: l.Payload, EnqueuedAt: l.Enqueued}
			return &End{Ref: ref, Details: d.Store.detailsOf(l.Queue, m, l.Reason)}, nil
		}
	}
	return nil, err
}

// ReplayDead implements drivers.DeadLetters. The member is counted last, because its cohort must not wait for a replay that has
// failed.
func (d Letters) ReplayDead(ctx context.Context, entry string) error {
	m, err := d.member(ctx, entry)
	if err != nil {
		return err
	}
	if m == nil {
		return d.DeadLetters.ReplayDead(ctx, entry)
	}
	m.Replays++
	if err := d.Store.announceReplay(ctx, m.Ref); err != nil {
		return fmt.Errorf("note the replay in cohort %s: %w", m.id, err)
	}
	if err := d.DeadLetters.ReplayDead(ctx, entry); err != nil {
		return err
	}
	m.State, m.Error = Waiting, ""
	if err := d.Store.Count(ctx, []End{*m})[0]; err != nil {
		d.Store.o.Logger.Warn("a replayed member counts as dead until it is delivered", logkey.ID, m.ID, logkey.Error, err)
	}
	return nil
}

// announceReplay notes that a member's dead letter is about to be replayed. If the count after the replay fails, the sweeper
// would otherwise take the letter for one that its queue has removed, and end a cohort with Hold before the member has run.
func (s *Store) announceReplay(ctx context.Context, r Ref) error {
	h, err := s.headOf(ctx, r, time.Now())
	if err != nil || h == nil || !h.Hold || h.End != nil {
		return err
	}
	_, err = s.replays.update(ctx, r.page(), h.ttl(), func(p *page) error {
		p.set(r.number, entry{replays: uint32(r.Replays)})
		return nil
	})
	return err
}

// DropDead implements drivers.DeadLetters. The cohort is told first, because it must not wait for a letter that is gone.
func (d Letters) DropDead(ctx context.Context, entry string) error {
	m, err := d.member(ctx, entry)
	if m != nil {
		m.State = Dropped
		err = d.Store.Count(ctx, []End{*m})[0]
	}
	if err != nil {
		return err
	}
	return d.DeadLetters.DropDead(ctx, entry)
}
