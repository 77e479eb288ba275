package brokerwatch

import (
	"context"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

// beater keeps raising the restore counter at a broker.
type beater struct {
	*restores.Counter
	repairs repairs
	log     *slog.Logger
	// optional is true if the host keeps no other value at this broker, and so may lack the right to.
	optional bool
	rest     time.Duration // the pause after the last beat, if the broker has refused it
	next     time.Time     // when that pause ends
}

// A broker that has never taken a beat is asked again after firstRest. Each further refusal doubles the pause, up to longestRest.
const (
	firstRest   = 2 * time.Minute
	longestRest = time.Hour
)

// look is Beat, but it rarely repeats an optional beat that the broker refuses: drivers and brokers log each refusal, and status
// would take frequent ones for a stuck queue. ping tells a refusal from a broker that is away.
func (p *beater) look(ctx context.Context, ping func(context.Context) error) error {
	if time.Now().Before(p.next) {
		return nil
	}
	beating, cancel := context.WithTimeout(ctx, lookEvery/5*4) // NATS refuses by not answering, and the ping needs time too
	defer cancel()
	err := p.Beat(beating)
	if err == nil || !p.optional || ping(ctx) != nil {
		p.rest = 0
		return err
	}
	minimum := lookEvery // it has worked before, so the broker may be in the middle of a restore
	if !p.Begun() {
		minimum = firstRest
	}
	if !p.Begun() && p.rest == 0 {
		p.log.Warn("cannot keep a value at the broker, so a restore of it would go unnoticed; allow the bucket "+membership.Bucket, logkey.Error, err)
	}
	p.rest = min(max(2*p.rest, minimum), longestRest)
	p.next = time.Now().Add(p.rest)
	return err
}

// last raises the counter when the host stops, so that the next start also notices the restore of a backup from its last seconds.
func (p *beater) last(ctx context.Context) {
	if !p.Begun() || p.rest > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := p.Raise(ctx); err != nil {
		p.log.Debug("could not raise the restore counter a last time", logkey.Error, err)
	}
}
