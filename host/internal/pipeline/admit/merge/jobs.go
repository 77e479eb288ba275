package merge

import (
	"cmp"
	"context"
	"encoding/hex"
	"time"
)

// Messages of different jobs are never merged, even if one handler serves all these jobs. But hosts of an older version
// leave the job out of an entry's key, and if two hosts used different entries for the same messages, a message could
// be lost. So the first job that uses a merge key owns the entry whose key has no job. Only further jobs get entries of
// their own.

// owned is embedded in each entry, and names the job that owns the entry.
type owned struct {
	Job string `json:"job,omitempty"` // "" if the handler serves only one job, or if an older host wrote the entry
}

func (o *owned) owner() *string { return &o.Job }

// ownedEntry is the constraint for a pointer to an entry that embeds owned.
type ownedEntry[E any] interface {
	*E
	owner() *string
}

// updateJob is like update, but first chooses the entry that belongs to the message's job.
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
		owns = *owner == job
		readErr = nil
		if *owner == "" {
			// The shared entry has no owner. But this job may still have its own entry, from when another job owned the
			// shared one.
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
