package merge

import (
	"cmp"
	"context"
	"encoding/hex"
	"time"
)

// Messages of different jobs are never merged, even if one handler has them all. But hosts of an older version name an entry
// without the job, and hosts that use two entries for the same messages can lose one. So the first job of a key owns the
// entry with that name. Only further jobs get entries of their own.

// owned is a part of each entry.
type owned struct {
	Job string `json:"job,omitempty"` // "" if its handler has only one, or an older host wrote it
}

func (o *owned) owner() *string { return &o.Job }

// ownedEntry is a pointer to an entry.
type ownedEntry[E any] interface {
	*E
	owner() *string
}

// updateJob is update for the entry of a message's job.
func updateJob[E any, P ownedEntry[E]](ctx context.Context, s *Store, m Message, name []string,
	decide func(*E) (Answer, time.Duration)) (Answer, error) {
	first := digest(name...)
	if !m.Routed {
		return update(ctx, s, first, m.Starts, decide)
	}
	job := cmp.Or(m.Job, m.Handler)
	further := digest(string(first), job)
	var owns bool
	var readErr error
	answer, err := update(ctx, s, first, m.Starts, func(e *E) (Answer, time.Duration) {
		owner := P(e).owner()
		owns, readErr = *owner == job, nil
		if *owner == "" { // the job's own entry may have outlasted that of the first
			var value []byte
			value, readErr = s.read(ctx, hex.AppendEncode(nil, further))
			owns = value == nil && readErr == nil
		}
		if !owns {
			return Answer{}, 0
		}
		answer, keep := decide(e)
		*owner = job
		return answer, keep
	})
	if err = cmp.Or(err, readErr); err != nil || owns {
		return answer, err
	}
	return update(ctx, s, further, m.Starts, decide)
}
