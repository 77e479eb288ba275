package admit

import (
	"context"
	"time"
)

// PauseCheck is how long a paused message stays away before it is looked at again, if there is no backlog. The job may
// have been resumed by then, or another host may be free for it.
const PauseCheck = 10 * time.Second

// pause is the rule for the pauses of operators and handlers. The rule turn waits for the end of a handler's short one.
func (r *Room) pause(_ context.Context, m *Message, now time.Time) (Place, *Wait) {
	d := max(m.gate.paused(now), r.o.Paused(m.Handler.Job, now))
	if d <= slotWait {
		return nil, nil
	}
	if r.o.Config().Handler != "" || r.o.Paused("", now) > 0 {
		// This host does not receive. Other hosts may have the message, or this one after a resume.
		return nil, &Wait{Why: Paused, delay: func(context.Context) time.Duration { return Spread(0) }}
	}
	least := min(d, PauseCheck)
	delay := func(ctx context.Context) time.Duration { return m.inTurn(ctx, least, 0) }
	return nil, &Wait{Why: Paused, Until: now.Add(least), delay: delay}
}
