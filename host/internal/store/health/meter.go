// Package health tells whether a queue makes progress. It knows no causes and no drivers: it looks at what was tried and what
// came of it. A Meter watches one kind of call, Complaints reads a driver's log, and an Intake compares what a queue
// receives with what its broker counts.
package health

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

const (
	// patience is how long something must fail until it is a stop. A failover or a restart of a broker is shorter.
	patience = 20 * time.Second
	// repeats is from how many failures on they are more than bad luck.
	repeats = 3
	// quiet is when a failure is forgotten if no other one follows. The host's own backoff is shorter.
	quiet = time.Minute
	// hung is how long a call may take. The host gives each one less time, so such a call ignores its deadline.
	hung = 40 * time.Second
	// maxCause is the largest size of a cause, in bytes.
	maxCause = 512
)

// Stop is something that blocks messages.
type Stop struct {
	What    string // such as "cannot send messages"; it stays the same while the cause changes
	Cause   string
	Job     string // "" if it concerns all
	Since   time.Time
	Waiting int // messages, if that is known
}

// Meter watches one kind of call. While calls succeed, it takes no lock. The zero value is ready for use, and the methods
// may be called concurrently.
type Meter struct {
	// Rare is for calls that the host does not repeat. A few failures then stand until a call succeeds or they are old.
	Rare bool
	// Away is how long it may take until the host tries again, beyond its usual backoff.
	Away time.Duration

	begun, ended atomic.Int64
	failing      atomic.Bool

	mu          sync.Mutex // guards what follows
	failures    int        // in a row
	slow        bool       // one of them took all the patience
	first, last time.Time
	cause       string
	seenEnded   int64     // ended at the last look
	stillSince  time.Time // a call has been open since then, and none has ended; zero if none is open
}

// Begin notes a call, and returns the time for Done. Done or End must follow.
func (m *Meter) Begin() time.Time {
	m.begun.Add(1)
	return time.Now()
}

// End notes that a call has returned, with an answer that says nothing about progress.
func (m *Meter) End() { m.ended.Add(1) }

// Done notes that a call has returned with err.
func (m *Meter) Done(began time.Time, err error) {
	m.End()
	m.Note(began, err)
}

// Note notes the result of a try. If the caller gave up, or the broker is closed, that counts as nothing.
func (m *Meter) Note(began time.Time, err error) {
	switch {
	case err == nil:
		m.Succeeded()
	case !errors.Is(err, context.Canceled) && !errors.Is(err, drivers.ErrClosed):
		m.Failed(began, err.Error())
	}
}

// Succeeded ends a row of failures.
func (m *Meter) Succeeded() {
	if m.failing.Load() {
		m.failing.Store(false)
	}
}

// Failed notes a try that has just failed.
func (m *Meter) Failed(began time.Time, cause string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.failing.Swap(true) || began.Sub(m.last) > quiet+m.Away {
		m.failures, m.slow, m.first = 0, false, began
	}
	m.last, m.cause = time.Now(), drivers.Abridge(cause, maxCause)
	m.failures++
	m.slow = m.slow || m.last.Sub(began) >= patience
}

// AppendStop appends a stop to all if the calls keep failing or do not return. It notices the latter only if it is called
// from time to time.
func (m *Meter) AppendStop(all []Stop, what string) []Stop {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, ended := time.Now(), m.ended.Load()
	switch {
	case m.begun.Load() == ended:
		m.stillSince = time.Time{}
	case ended != m.seenEnded || m.stillSince.IsZero():
		m.stillSince = now
	}
	m.seenEnded = ended
	switch {
	case m.keepsFailing(now):
		return append(all, Stop{What: what, Cause: m.cause, Since: m.first})
	case !m.stillSince.IsZero() && now.Sub(m.stillSince) >= hung:
		return append(all, Stop{What: what, Cause: fmt.Sprintf("the broker has not answered for over %s", hung), Since: m.stillSince})
	}
	return all
}

func (m *Meter) keepsFailing(now time.Time) bool {
	if !m.failing.Load() || now.Sub(m.last) > quiet+m.Away {
		return false
	}
	until := m.last
	if m.Rare {
		until = now
	}
	return m.slow || m.failures >= repeats && until.Sub(m.first) >= patience
}

// Sent is Done for the results of a Send. One message that is confirmed is progress. Those that the broker can never take
// count as nothing.
func (m *Meter) Sent(began time.Time, sent []drivers.Sent) {
	m.End()
	var failure error
	for _, s := range sent {
		if s.Err == nil {
			m.Succeeded()
			return
		}
		if !drivers.Refused(s.Err) {
			failure = s.Err
		}
	}
	if failure != nil {
		m.Note(began, failure)
	}
}
