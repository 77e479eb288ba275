package limit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

const (
	// askTime is how long the bucket may take to answer.
	askTime = 3 * time.Second
	// firstPause and longestPause are the waits before the bucket is asked again about a group without room.
	firstPause, longestPause = 50 * time.Millisecond, time.Second
	// entryLife is when an unchanged entry expires. It only matters for entries that dead hosts left behind: the living
	// hosts write theirs again in time.
	entryLife = 24 * time.Hour
	// lookEvery is how often the host looks for slots that it does not use.
	lookEvery = 250 * time.Millisecond
	// loanTime is how long starts that were taken in advance are good for.
	loanTime = time.Second
	// burstTime is how early a start may come. Without it, each delay on the way to the broker would lower a high rate.
	burstTime = 100 * time.Millisecond
	// rememberFull is how long the host remembers that it took the last start of a group, if no message asks.
	rememberFull = 3 * time.Second
	// maxTries is how often a change of an entry is repeated if other hosts change it too.
	maxTries = 50
)

// format is the format of the entries of groups: slots, or the time of a rate.
const format = 1

var errBusy = errors.New("other hosts change the entry all the time")

// answer is what the bucket says about a group.
type answer struct {
	lease string // under which slots were taken
	slots int
	start int       // new starts
	retry time.Time // the earliest time for another start
}

// ask asks the bucket for room in a group: for the caller, and for the messages that wait for the answer. The caller holds the
// lock, which is released meanwhile.
func (l *Limiter) ask(ctx context.Context, g *group) {
	limit, want, had := g.limit, 1+g.callers, g.slots
	if limit.Running > 0 {
		// Messages in a line ask one after the other. Without spare slots, each would need a request of its own.
		want = len(g.runs) + max(want, len(g.runs)/4)
	}
	if g.slower > 0 {
		g.noteRefund()
	}
	var a answer
	err := l.unlocked(ctx, g, func(ctx context.Context) (err error) {
		if limit.Running > 0 {
			a, err = l.takeSlots(ctx, g, limit.Running, want)
		} else {
			a, err = l.takeStarts(ctx, g, limit, want)
		}
		return err
	})
	now := time.Now()
	switch {
	case err != nil && ctx.Err() == nil:
		g.retry = now.Add(longestPause)
	case err != nil:
	case limit.Running == 0:
		if g.slower == 0 { // otherwise the rate was raised during the request
			g.retry = a.retry
		}
		g.starts, g.startsEnd = l.room(g, now)+a.start, now.Add(loanTime)
	case a.slots > had:
		g.pause = 0
	default:
		g.pause = min(max(firstPause, 2*g.pause), longestPause)
		if g.starves() {
			g.pause = min(g.pause, lookEvery)
		}
		g.retry = now.Add(g.pause)
	}
	if had == 0 {
		g.looked = now
	}
	l.keep(g, a, err)
	if err == nil {
		l.request(ctx, g)
	}
}

// noteRefund prepares the first request after a rate was raised. Only an entry that the new rate cannot have written gets a refund.
func (g *group) noteRefund() {
	every := g.limit.Every()
	ns, err := strconv.ParseInt(string(g.text), 10, 64)
	if err == nil && g.slower > every && time.Until(time.Unix(0, ns)) > max(every, burstTime) {
		g.refund = refund{g.text, g.slower - every}
	}
	g.slower = 0
}

// shrink returns slots until so many are left. The caller holds the lock, which is released meanwhile.
func (l *Limiter) shrink(ctx context.Context, g *group, to int) {
	if g.giving > 0 {
		g.giving = max(0, g.giving-max(0, g.slots-to))
		g.retry = time.Now().Add(3 * lookEvery) // the other host asks first
	}
	g.slots = min(g.slots, to) // before the others can have them
	limit := max(g.limit.Running, to)
	var a answer
	err := l.unlocked(ctx, g, func(ctx context.Context) (err error) {
		a, err = l.takeSlots(ctx, g, limit, to)
		return err
	})
	l.keep(g, a, err)
	l.next(g)
}

// unlocked runs a question about a group without the lock. No other one about this group runs meanwhile.
func (l *Limiter) unlocked(ctx context.Context, g *group, question func(context.Context) error) error {
	done := make(chan struct{})
	g.asking = done
	l.mu.Unlock()
	asking, cancel := context.WithTimeout(ctx, askTime)
	began := l.questions.Begin()
	err := question(asking)
	l.questions.Done(began, err)
	cancel()
	l.mu.Lock()
	g.asking = nil
	close(done)
	if ctx.Err() == nil {
		l.warn(err)
	}
	return err
}

// keep notes which slots this host has after a question.
func (l *Limiter) keep(g *group, a answer, err error) {
	switch {
	case g.limit.Running == 0:
	case err != nil:
		g.unclear = true
	case a.lease == l.lease.id: // else the lease was lost meanwhile
		g.slots, g.unclear, g.written = a.slots, false, time.Now()
		g.giving = min(g.giving, g.slots) // if the broker has lost the entry, others may have the slots already
	}
}

// slots is the entry of a group: how many slots each host has, by the id of its lease.
type slots map[string]int

// share returns how many slots a host can have: as many as it wants, but no more than others leave. It keeps its slots,
// unless it wants less.
func (s slots) share(host string, limit, want int) int {
	left := limit
	for id, n := range s {
		if id != host {
			left -= n
		}
	}
	return min(want, max(left, s[host]))
}

// with returns the entry with another number of slots for a host.
func (s slots) with(host string, n int) (text []byte, life time.Duration, err error) {
	s[host] = n
	maps.DeleteFunc(s, func(_ string, n int) bool { return n <= 0 })
	text, err = json.Marshal(s)
	if len(s) == 0 {
		return text, time.Second, err
	}
	return text, entryLife, err
}

// takeSlots changes how many slots this host has: to want, or to what the other hosts leave.
func (l *Limiter) takeSlots(ctx context.Context, g *group, limit, want int) (a answer, err error) {
	if a.lease, err = l.hold(ctx); err != nil {
		return a, err
	}
	want = min(want, limit)
	text, read := g.text, false
	for range maxTries {
		all := slots{}
		if text != nil {
			if err := json.Unmarshal(text, &all); err != nil {
				return a, fmt.Errorf("entry %s: %w", g.name, err)
			}
		}
		a.slots = all.share(a.lease, limit, want)
		if a.slots < want && !read {
			if text, err = l.get(ctx, g.name); err != nil {
				return a, err
			}
			read = true
			continue
		}
		if a.slots < want && l.forgetDead(ctx, all, a.lease) {
			a.slots = all.share(a.lease, limit, want)
		}
		if a.slots < want && a.slots == all[a.lease] { // there is no room
			g.text = text
			return a, nil
		}
		next, life, err := all.with(a.lease, a.slots)
		if err != nil {
			return a, err
		}
		done, err := l.change(ctx, g.name, text, next, life)
		if done || err != nil {
			g.text = next
			return a, err
		}
		if text, err = l.get(ctx, g.name); err != nil {
			return a, err
		}
		read = true
	}
	return a, errBusy
}

// takeStarts takes starts for a rate. A few more than wanted are taken at once if the rate is high.
//
// The entry is the time at which all starts that were taken will have been due, one after the other. Those of burstTime
// may be taken in advance.
func (l *Limiter) takeStarts(ctx context.Context, g *group, limit Limit, want int) (a answer, err error) {
	every := limit.Every()
	advance := max(1, burstTime/every) * every
	want = max(want, int(advance/every)/2)
	text, read := g.text, false
	for range maxTries {
		now := time.Now()
		due := now
		if ns, err := strconv.ParseInt(string(text), 10, 64); err == nil && ns > now.UnixNano() {
			if bytes.Equal(text, g.refund.text) {
				ns = max(now.UnixNano(), ns-int64(g.refund.by))
			}
			due = time.Unix(0, ns)
		}
		a.start = min(want, int((advance-due.Sub(now))/every))
		if a.start <= 0 && !read {
			if text, err = l.get(ctx, g.name); err != nil {
				return a, err
			}
			read = true
			continue
		}
		if a.start <= 0 {
			g.text = text
			a.start = 0
			a.retry = now.Add(min(due.Sub(now)+every-advance, max(every, time.Second))) // another host may correct an entry that is further ahead
			return a, nil
		}
		due = due.Add(time.Duration(a.start) * every)
		a.retry = now.Add(min(due.Sub(now)+every-advance, rememberFull))
		next := strconv.AppendInt(nil, due.UnixNano(), 10)
		done, err := l.change(ctx, g.name, text, next, due.Sub(now)+time.Second)
		if done || err != nil {
			g.text = next
			return a, err
		}
		if text, err = l.get(ctx, g.name); err != nil {
			return a, err
		}
		read = true
	}
	return a, errBusy
}

// get returns an entry, or nil if there is none.
func (l *Limiter) get(ctx context.Context, name string) ([]byte, error) {
	text, err := l.o.Bucket.Get(ctx, []byte(name))
	if errors.Is(err, drivers.ErrNotFound) {
		return nil, nil
	}
	if err == nil {
		err = stored.Check("entry "+name, text, format)
	}
	return text, err
}

// change writes an entry in place of old, where nil stands for none. It returns false if another host was faster.
func (l *Limiter) change(ctx context.Context, name string, old, next []byte, life time.Duration) (done bool, err error) {
	err = cas.Swap(ctx, l.o.Bucket, []byte(name), old, next, life)
	if errors.Is(err, cas.ErrConflict) {
		return false, nil
	}
	return err == nil, err
}
