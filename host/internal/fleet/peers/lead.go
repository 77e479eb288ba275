package peers

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// ClockLead returns how far the clock of any other host is ahead of this host's, or 0. Silent hosts do not count, because a broker
// whose clock was set back lists a dead host for that much longer.
func ClockLead(ctx context.Context, p ask.Peers) (time.Duration, error) {
	answers, errs := p.Ask(ctx, ask.Question{Report: true})
	lead, err := leadOf(answers)
	return lead, errors.Join(append(errs, err)...)
}

func leadOf(answers []membership.Answer) (lead time.Duration, err error) {
	for _, a := range answers {
		if a.Value == nil {
			continue
		}
		r, err := ReportOf(a)
		if err != nil {
			return 0, err
		}
		lead = max(lead, r.ahead)
	}
	return lead, nil
}
