package brokerwatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/logkey"
)

// pulse is a counter at a broker that the hosts keep raising. If a host finds it lower than it has seen it, or finds another counter,
// the broker has lost its latest data. The host notes that beside the counter, so that later hosts report it too.
type pulse struct {
	bucket cas.ReadBucket
	log    *slog.Logger
	text   []byte // the value as last seen; only beat uses it, and seen
	seen   count
	gap    atomic.Pointer[gap]

	// optional is true if the host keeps no other value at this broker, and so may lack the right to.
	optional bool
	rest     time.Duration // the pause after the last beat, if the broker has refused it
	next     time.Time     // when that pause ends
}

const (
	pulseKey    = "pulse"
	pulseFormat = 1
	// gapLasts is how long a gap stays a problem.
	gapLasts = time.Hour
	// A broker that has never taken a beat is asked again after firstRest. Each further refusal doubles the pause, up to longestRest.
	firstRest   = 2 * time.Minute
	longestRest = time.Hour
)

// count is the value of pulseKey.
type count struct {
	Born  time.Time `json:"born"` // tells this counter from one that was made after the broker was emptied
	Beats uint64    `json:"beats"`
	At    time.Time `json:"at"` // of the last beat
	Gap   *gap      `json:"gap,omitempty"`
}

// gap is the time from which a broker has lost the data. From is zero if it has lost all data.
type gap struct {
	From    time.Time `json:"from,omitzero"`
	Noticed time.Time `json:"noticed"`
}

func (g gap) String() string {
	lost := "has lost all its data, or is older than its hosts"
	if !g.From.IsZero() {
		lost = "has gone back to its state of about " + g.From.Format(time.RFC3339)
	}
	return fmt.Sprintf("%s; send again what was sent to it from then until %s, and has not run", lost, g.Noticed.Format(time.RFC3339))
}

// look is beat, but it rarely repeats an optional beat that the broker refuses: drivers and brokers log each refusal, and status
// would take frequent ones for a stuck queue. ping tells a refusal from a broker that is away.
func (p *pulse) look(ctx context.Context, ping func(context.Context) error) error {
	if time.Now().Before(p.next) {
		return nil
	}
	beating, cancel := context.WithTimeout(ctx, lookEvery/5*4) // NATS refuses by not answering, and the ping needs time too
	defer cancel()
	err := p.beat(beating)
	if err == nil || errors.Is(err, cas.ErrConflict) || !p.optional || ping(ctx) != nil {
		p.rest = 0
		return err
	}
	least := lookEvery // it has worked before, so the broker may be in the middle of a restore
	if p.text == nil {
		least = firstRest
	}
	if p.text == nil && p.rest == 0 {
		p.log.Warn("cannot keep a value at the broker, so a restore of it would go unnoticed; allow the bucket "+fleet.Bucket, logkey.Error, err)
	}
	p.rest = min(max(2*p.rest, least), longestRest)
	p.next = time.Now().Add(p.rest)
	return err
}

// beat raises the counter, unless another host has done that since the last call.
func (p *pulse) beat(ctx context.Context) error {
	err := p.write(ctx, p.text, p.seen)
	if !errors.Is(err, cas.ErrConflict) {
		return err
	}
	text, err := cas.Read(ctx, p.bucket, []byte(pulseKey))
	if err != nil {
		return err
	}
	var found count
	if text != nil {
		if err := stored.Check("the pulse", text, pulseFormat); err != nil {
			return err
		}
		if err := json.Unmarshal(text, &found); err != nil {
			return fmt.Errorf("the pulse: %w", err)
		}
	}
	same := found.Born.Equal(p.seen.Born)
	noted := found.Gap != nil && (p.seen.Gap == nil || found.Gap.Noticed.After(p.seen.Gap.Noticed)) // by another host
	if p.text == nil || noted || (same && found.Beats >= p.seen.Beats) {
		p.saw(text, found)
		return nil
	}
	// The write confirms the finding: it fails if a replica that lags has answered the read.
	next := p.seen
	next.Gap = &gap{Noticed: time.Now().UTC()}
	if same {
		next.Gap.From = found.At
	}
	return p.write(ctx, text, next)
}

// write stores the next beat of c in place of old.
func (p *pulse) write(ctx context.Context, old []byte, c count) error {
	c.Beats++
	c.At = time.Now().UTC()
	if c.Born.IsZero() {
		c.Born = c.At
	}
	text, err := json.Marshal(c)
	if err == nil {
		err = cas.Swap(ctx, p.bucket, []byte(pulseKey), old, text, 0)
	}
	if err == nil {
		p.saw(text, c)
	}
	return err
}

func (p *pulse) saw(text []byte, c count) {
	p.text, p.seen = text, c
	before := p.gap.Swap(c.Gap)
	if g := p.recentGap(); g != nil && (before == nil || !before.Noticed.Equal(g.Noticed)) {
		p.log.Error("the broker has lost data", logkey.Reason, "it "+g.String())
	}
}

// recentGap returns the last gap while it is a problem, or nil.
func (p *pulse) recentGap() *gap {
	if g := p.gap.Load(); g != nil && time.Since(g.Noticed) < gapLasts {
		return g
	}
	return nil
}
