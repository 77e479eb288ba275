package limit

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/store/health"
)

// Options configures a Limiter.
type Options struct {
	Bucket Bucket
	Host   string        // the name of this host, for people who look into the bucket
	Lease  time.Duration // how long a host that died keeps its slots
	Logger *slog.Logger
}

// Limiter is the part of one host in the limits of all hosts that share a bucket. Its methods and those of its claims
// may be called concurrently. Run must run meanwhile.
type Limiter struct {
	o Options

	questions health.Meter // about groups

	active  chan struct{} // has an entry while there may be something for Run to do
	charged chan struct{} // the same for the budgets
	leasing chan struct{} // has an entry while the host begins its lease

	mu       sync.Mutex // guards what follows, the groups and the claims
	lease    lease
	groups   map[string]*group
	accounts map[string]*account  // of budgets
	claims   uint64               // made so far
	alive    map[string]time.Time // when the entries of other hosts were last seen, by the id of their lease
	ill      bool                 // the bucket did not answer, and that was logged
}

// New returns a limiter. It does not use the bucket yet.
func New(o Options) *Limiter {
	return &Limiter{o: o, active: make(chan struct{}, 1), leasing: make(chan struct{}, 1), charged: make(chan struct{}, 1),
		groups: map[string]*group{}, accounts: map[string]*account{}, alive: map[string]time.Time{}}
}

// Questions returns the meter of this host's questions to the bucket.
func (l *Limiter) Questions() *health.Meter { return &l.questions }

// Claim is what a message needs to run: a slot or a start in each of its groups.
type Claim struct {
	Missing Key // a key for which the message has no value, or ""

	l       *Limiter
	places  []place
	level   drivers.Level
	rank    int       // lower ones go first
	sent    time.Time // within a rank, older messages go first
	number  uint64    // of the claim, for messages of the same time
	wake    chan struct{}
	lost    func()
	patient bool // no message waits in this host for it
}

// place is one group of a message, with the limit that is in force for it.
type place struct {
	group string
	limit Limit
}

// Group describes a group to a message that waits for it.
type Group struct {
	Name    string
	Limit   Limit
	Waiting int // other messages of the same priority that wait for it in this host
	Slots   int // that this host has
	// Unknown is true for a budget that is not known to be spent, because the bucket does not answer.
	Unknown bool
}

// Claim returns the claim of a message. lost is called if another host may have taken over the message's slot, because
// this host could not renew its lease: the run must stop.
func (l *Limiter) Claim(job string, limits []Limit, d *drivers.Delivery, lost func()) *Claim {
	places := make([]place, 0, len(limits))
	var missing Key
	for _, one := range limits {
		value := one.Key.Of(d.Headers, d.Payload)
		if value == "" {
			missing = cmp.Or(missing, one.Key)
		}
		if !one.isBudget() { // a run takes nothing from a budget before it starts
			places = append(places, place{drivers.Shorten(one.holder(job) + " " + one.Name() + "=" + value), one})
		}
	}
	// A start is lost if a later limit has no room, so the rarest one is taken last.
	slices.SortStableFunc(places, func(a, b place) int { return cmp.Compare(a.limit.Every(), b.limit.Every()) })
	c := l.newClaim(places, d.Headers.Level(), d.EnqueuedAt, lost)
	c.Missing = missing
	return c
}

// Under reports whether the claim was made for these limits.
func (c *Claim) Under(limits []Limit) bool {
	gone := func(p place) bool { return !slices.Contains(limits, p.limit) }
	needed := 0
	for _, one := range limits {
		if !one.isBudget() {
			needed++
		}
	}
	return needed == len(c.places) && !slices.ContainsFunc(c.places, gone)
}

func (l *Limiter) newClaim(places []place, level drivers.Level, sent time.Time, lost func()) *Claim {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.claims++
	return &Claim{l: l, places: places, level: level, rank: rankOf(level), sent: sent, number: l.claims,
		wake: make(chan struct{}, 1), lost: lost}
}

// Enter takes all that the message needs, or nothing. Then full is the number of the group without room. Enter asks the
// bucket if this host has none left. A message does not overtake older ones that wait in this host.
func (c *Claim) Enter(ctx context.Context) (full int, ok bool) {
	l := c.l
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, p := range c.places { // a customer over its own rate must not stand in the line of the whole job
		if p.limit.Running == 0 && p.limit.Key != "" && l.knownFull(l.group(p), c) {
			return i, false
		}
	}
	for i, p := range c.places {
		if !l.take(ctx, l.group(p), c) {
			c.giveBack(i, false)
			return i, false
		}
	}
	return 0, true
}

// WaitsSince sets the claim's place in each line, which is otherwise the age of its message. Call it before Enter.
func (c *Claim) WaitsSince(t time.Time) { c.sent = t }

// AwaitRoom returns when this host has room for another message of the same groups, or when ctx ends. It does not use c
// itself, which may be given up meanwhile.
func (c *Claim) AwaitRoom(ctx context.Context) {
	l := c.l
	other := l.newClaim(c.places, c.level, c.sent, func() {})
	other.patient = true
	defer other.Quit()
	for {
		full, ok := other.Enter(ctx)
		if ok {
			other.Undo()
			return
		}
		if !other.Wait(ctx, full) {
			return
		}
	}
}

// Names returns the names of the message's groups.
func (c *Claim) Names() iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for i, p := range c.places {
			if !yield(i, p.group) {
				return
			}
		}
	}
}

// Group describes one of the message's groups.
func (c *Claim) Group(i int) Group {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	g := c.l.group(c.places[i])
	others := g.linedUp(c.rank)
	if _, there := slices.BinarySearchFunc(g.line, c, older); there {
		others--
	}
	return Group{Name: g.name, Limit: g.limit, Waiting: others, Slots: g.slots}
}

// Wait returns true when there may be room in a group, so that it is worth calling Enter again. It returns false when
// ctx ends. The message keeps its place in the line until it enters, or until Quit.
func (c *Claim) Wait(ctx context.Context, i int) bool {
	c.l.mu.Lock()
	c.quit(i) // where there is room, others may go first
	g := c.l.group(c.places[i])
	g.join(c)
	c.l.next(g)
	c.l.mu.Unlock()
	select {
	case <-c.wake:
		return true
	case <-ctx.Done():
		return false
	}
}

// Leave ends a run.
func (c *Claim) Leave() {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	c.giveBack(len(c.places), true)
}

// Undo is Leave for a run that did not take place, so rates do not count it.
func (c *Claim) Undo() {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	c.giveBack(len(c.places), false)
}

// Quit gives the claim up, and with it the place among the messages that wait.
func (c *Claim) Quit() {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	c.quit(-1)
}

// quit takes the claim out of all lines except that of one group.
func (c *Claim) quit(except int) {
	for i, p := range c.places {
		if g := c.l.groups[p.group]; i != except && g != nil && g.quit(c) {
			c.l.next(g)
		}
	}
}

// giveBack returns what the claim has in its first n groups. A run that did not take place does not count for a rate.
func (c *Claim) giveBack(n int, ran bool) {
	for _, p := range c.places[:n] {
		g := c.l.groups[p.group]
		if g == nil {
			continue
		}
		delete(g.runs, c)
		if !ran && p.limit.Running == 0 {
			g.starts++
		}
		c.l.next(g)
	}
}

// group is what this host knows about a group.
type group struct {
	name   string
	limit  Limit               // in force
	line   []*Claim            // what waits here, by rank and then oldest first
	passed [drivers.Levels]int // entries of each level since the lower ones had a turn
	timer  *time.Timer

	asking  chan struct{} // closed when the answer of the bucket is there; nil while nothing is asked
	callers int           // claims that wait for that answer
	retry   time.Time     // the group was full: the bucket is not asked earlier
	pause   time.Duration // how long the last wait until retry was
	text    []byte        // the entry in the bucket, as last seen; belongs to the one who asks

	// For a limit of running messages:
	slots   int             // that this host has
	runs    map[*Claim]bool // that have one
	peak    int             // most runs since the last look
	written time.Time       // the entry in the bucket; it must not expire
	unclear bool            // the last request got no answer: the bucket may say that this host has more slots
	sharing

	// For a rate:
	starts    int // that this host may still use
	startsEnd time.Time
	slower    time.Duration // the time between two starts before the rate was raised; 0 once the bucket was asked again
	refund    refund        // belongs to the one who asks
}

// refund corrects an entry that was written under a lower rate. Otherwise the next start would be as late as before.
type refund struct {
	text []byte
	by   time.Duration
}

// group returns the group of a place. The caller holds the lock.
func (l *Limiter) group(p place) *group {
	g := l.groups[p.group]
	if g == nil {
		g = &group{name: p.group, limit: p.limit, runs: map[*Claim]bool{}}
		l.groups[p.group] = g
		chans.Ring(l.active)
	}
	if g.limit.Starts < p.limit.Starts {
		g.slower = max(g.slower, g.limit.Every())
		g.retry = time.Time{}
		if g.timer != nil && g.timer.Stop() {
			g.timer = nil
		}
	}
	g.limit = p.limit
	return g
}

// room returns how many more messages may start without asking the bucket.
func (l *Limiter) room(g *group, now time.Time) int {
	if g.limit.Running == 0 {
		if now.After(g.startsEnd) {
			return 0
		}
		return g.starts
	}
	if l.lease.over(now) {
		return 0
	}
	return min(g.slots-g.giving, g.limit.Running) - len(g.runs)
}

// knownFull reports whether take would refuse a claim without asking the bucket.
func (l *Limiter) knownFull(g *group, c *Claim) bool {
	now, ahead := time.Now(), g.ahead(c)
	return l.room(g, now) <= ahead && (ahead > 0 || now.Before(g.retry))
}

// take gives a claim its place in a group if there is room. The caller holds the lock, which is released while the
// bucket is asked.
func (l *Limiter) take(ctx context.Context, g *group, c *Claim) bool {
	for {
		now := time.Now()
		ahead := g.ahead(c)
		if l.room(g, now) > ahead {
			if g.limit.Running == 0 {
				g.starts--
			} else {
				g.runs[c] = true
				g.started = true
				g.peak = max(g.peak, len(g.runs))
			}
			g.quit(c)
			g.noteEntry(c.level)
			l.next(g)
			return true
		}
		switch {
		case ahead > 0 || ctx.Err() != nil:
			return false
		case g.asking != nil:
			l.awaitAnswer(ctx, g)
		case now.Before(g.retry) || g.hasAll():
			return false
		default:
			l.ask(ctx, g)
		}
	}
}

// awaitAnswer waits until the question of another claim is answered. The caller holds the lock.
func (l *Limiter) awaitAnswer(ctx context.Context, g *group) {
	answered := g.asking
	g.callers++
	l.mu.Unlock()
	select {
	case <-answered:
	case <-ctx.Done():
	}
	l.mu.Lock()
	g.callers--
}

// hasAll reports whether this host has all slots of the group that it may have now.
func (g *group) hasAll() bool {
	return g.giving > 0 || g.limit.Running > 0 && g.slots >= g.limit.Running
}

// next wakes the messages that may find room now, or the first one when it is worth asking the bucket again.
func (l *Limiter) next(g *group) {
	for i := range min(l.room(g, time.Now()), len(g.line)) {
		g.wakeAt(i)
	}
	l.arm(g)
}

// arm wakes the first of the line when the bucket may be asked.
func (l *Limiter) arm(g *group) {
	if g.timer != nil || len(g.line) == 0 || g.hasAll() {
		return
	}
	g.timer = time.AfterFunc(time.Until(g.retry), func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		g.timer = nil
		if len(g.line) > 0 {
			g.wakeAt(0)
		}
	})
}

func (g *group) wakeAt(i int) { chans.Ring(g.line[i].wake) }

// ahead returns how many older messages wait.
func (g *group) ahead(c *Claim) int {
	at, _ := slices.BinarySearchFunc(g.line, c, older)
	return at
}

func older(a, b *Claim) int {
	return cmp.Or(cmp.Compare(a.rank, b.rank), a.sent.Compare(b.sent), cmp.Compare(a.number, b.number))
}

func (g *group) join(c *Claim) {
	if at, there := slices.BinarySearchFunc(g.line, c, older); !there {
		g.line = slices.Insert(g.line, at, c)
	}
}

// quit takes a claim out of the line and reports whether it was there.
func (g *group) quit(c *Claim) bool {
	at, there := slices.BinarySearchFunc(g.line, c, older)
	if there {
		g.line = slices.Delete(g.line, at, at+1)
	}
	return there
}

// warn logs that the bucket did not answer, once until it does. The caller holds the lock.
func (l *Limiter) warn(err error) {
	if err != nil && !l.ill {
		l.o.Logger.Warn("could not share limits with the other hosts, so messages with limits wait; trying again", logkey.Error, err)
	}
	l.ill = err != nil
}
