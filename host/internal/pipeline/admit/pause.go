package admit

import (
	"context"
	"time"
)

// PauseCheck is the delay with which a message of a paused job is put back, unless a backlog lengthens it. When the
// message returns, the job may have been resumed, or another host may be free to run it.
const PauseCheck = 10 * time.Second

// pause is the rule for pauses that an operator or a handler has asked for. It ignores a pause that ends within
// slotWait, because the rule turn waits for the end of a handler's short pause.
func (r *Room) pause(_ context.Context, m *Message, now time.Time) (Place, *Wait) {
	pause := jobPause{r, m.gate}
	d := pause.left(now)
	if d <= slotWait {
		return nil, nil
	}
	if r.o.Config().Handler != "" || r.o.Paused("", now) > 0 {
		// The whole queue is paused on this host, so the message will not bounce back here. Use a short delay: another
		// host can run the message, or this host after a resume.
		return nil, &Wait{Why: Paused, delay: func(context.Context) time.Duration { return Spread(0) }}
	}
	minimum := min(d, PauseCheck)
	delay := func(ctx context.Context) time.Duration { return m.putBackDelay(ctx, minimum, 0) }
	return nil, &Wait{Why: Paused, Cause: pause, Until: now.Add(minimum), delay: delay}
}
