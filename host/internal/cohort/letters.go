package cohort

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/logkey"
)

// Letters are the dead letters of a queue. They tell cohorts when a member is replayed or dropped.
type Letters struct {
	drivers.DeadLetters
	drivers.Queue // readers ask for its Caps
	Store         *Store
}

// member returns the member that a dead letter is, or nil.
func (d Letters) member(ctx context.Context, entry string) (*End, error) {
	if d.Store.surelyUnused(ctx) {
		return nil, nil
	}
	letters, err := d.GetDead(ctx, entry)
	for _, l := range letters {
		if ref, isMember := RefOf(l.Headers); isMember && l.Entry == entry {
			ref.Replays = l.Replays
			return &End{Ref: ref, Details: Details{ID: l.ID, Queue: l.Queue, Job: l.Job, Error: l.Reason}}, nil
		}
	}
	return nil, err
}

// ReplayDead implements drivers.DeadLetters. The cohort is told last, because it must not wait for a replay that has failed.
func (d Letters) ReplayDead(ctx context.Context, entry string) error {
	m, err := d.member(ctx, entry)
	if err != nil {
		return err
	}
	if err := d.DeadLetters.ReplayDead(ctx, entry); err != nil || m == nil {
		return err
	}
	m.Replays++
	m.State, m.Error = Waiting, ""
	if err := d.Store.Count(ctx, []End{*m})[0]; err != nil {
		d.Store.o.Logger.Warn("a replayed member counts as dead until it is delivered", logkey.ID, m.ID, logkey.Error, err)
	}
	return nil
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
