package swarm_test

import "time"

// ban says that some runs must not begin in a period. Most acts of the operator promise that.
type ban struct {
	span
	why    string
	covers func(*message, event) bool
	// grace is how long a running host may take to learn of the ban. A host that starts later must know it at once.
	grace time.Duration
}

const (
	// soon is the manual's two seconds, and one for the calls that follow.
	soon = 3 * time.Second
	// nextReading is for lists that a host reads every five seconds if it has missed the word of a change.
	nextReading = 6 * time.Second
)

// forbid begins a ban. Call it after the act has been answered.
func (w *world) forbid(why string, grace time.Duration, covers func(*message, event) bool) *ban {
	b := &ban{span: span{from: time.Now()}, why: why, covers: covers, grace: grace}
	w.bans = append(w.bans, b)
	return b
}

// lift ends a ban, which may be nil. Call it before the act that ends it.
func (b *ban) lift() {
	if b != nil && b.until.IsZero() {
		b.until = time.Now()
	}
}

func (b *ban) holds(e event) bool {
	due := b.from.Add(b.grace)
	if e.host.started.After(b.from) {
		due = e.host.started
	}
	return b.has(e.at) && e.at.After(e.host.learnsBy(b.from, due))
}

// bansHold returns the promise that no run has begun against a ban with this reason.
func (w *world) bansHold(why string) func() {
	return func() {
		for _, b := range where(w.bans, func(b *ban) bool { return b.why == why }) {
			for _, m := range w.messages {
				for _, e := range w.eventsOf(m, "began") {
					if b.holds(e) && b.covers(m, e) {
						w.broken("%s began at %s on %s, in spite of %s at %s", m, w.clock(e.at), e.host.name, why, w.clock(b.from))
					}
				}
			}
		}
	}
}
