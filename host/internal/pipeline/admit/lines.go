package admit

import (
	"maps"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// maxPromotable is how many put-back messages a room can promote. It only counts the others, which return at their time.
const maxPromotable = 20_000

// lines knows which messages of a room wait for a pause or a limit, in this host or at the broker.
type lines struct {
	busy chan struct{} // rings when a message begins to wait

	mu    sync.Mutex
	all   map[lineKey]*line
	named map[messageKey]putBack // the put-back messages that can be promoted
	ids   map[string]messageKey  // the latest of them for each id
}

// lineKey names the messages of a Line that have the same cause.
type lineKey struct {
	Line
	cause Cause // may be nil
	gate  *gate
}

type line struct {
	lineKey
	here map[*waiter]bool
	// due counts the put-back messages by the second of their return. They count until then, whichever host gets them
	// afterwards. So no two hosts count the same message.
	due map[int64]int
	// unreleased is true if messages were put back since the cause was last found lifted.
	unreleased bool
	used       time.Time // when a wait last began or ended
}

// waiter is a message that waits in this host, or a customer of a fair queue whose messages wait in a subqueue.
type waiter struct{ wake func() }

type putBack struct {
	line *line
	due  int64
}

// messageKey tells a put-back message from others with its id. It also tells it from what it becomes if another host
// runs it meanwhile, because each retry and each delay changes the tally.
type messageKey struct {
	id, job  string
	enqueued int64 // in milliseconds, which all brokers keep
	tally    drivers.Tally
}

func keyOf(d *drivers.Delivery, t drivers.Tally) messageKey {
	return messageKey{d.ID, d.Job, d.EnqueuedAt.UnixMilli(), t}
}

func seconds(t time.Time) int64 { return clock.Ticks(t) / int64(time.Second) }

// of returns a line, and makes it if need be. The caller holds the lock.
func (ls *lines) of(key lineKey) *line {
	if ls.all == nil {
		ls.all = map[lineKey]*line{}
		ls.named = map[messageKey]putBack{}
		ls.ids = map[string]messageKey{}
	}
	l := ls.all[key]
	if l == nil {
		l = &line{lineKey: key, here: map[*waiter]bool{}, due: map[int64]int{}}
		ls.all[key] = l
		chans.Ring(ls.busy)
	}
	l.used = time.Now()
	return l
}

// isLive reports whether messages wait in the line, or have just done so. A busy line is often empty for a moment.
func (l *line) isLive() bool { return len(l.due)+len(l.here) > 0 || time.Since(l.used) < slotWait }

// join notes a wait in this host, until leave is called. wake is called if the cause is lifted; leave reports whether it was.
func (ls *lines) join(key lineKey, wake func()) (leave func() (woken bool)) {
	if key.Class == "" {
		return func() bool { return false }
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l, w := ls.of(key), &waiter{wake}
	l.here[w] = true
	return func() bool {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		waits := l.here[w]
		delete(l.here, w)
		l.used = time.Now()
		return !waits
	}
}

// NotePutBack must be called when the broker has confirmed a settlement from Options.Requeue. Before that, a search at the
// broker would miss the message.
func (r *Room) NotePutBack(m *Message, s *drivers.Settlement) {
	if s.Delay < time.Second || m.line.Class == "" {
		return
	}
	ls := &r.lines
	ls.mu.Lock()
	defer ls.mu.Unlock()
	p := putBack{ls.of(m.line), seconds(time.Now().Add(s.Delay))}
	p.line.due[p.due]++
	p.line.unreleased = true
	if len(ls.named) < maxPromotable {
		key := keyOf(m.Delivery, s.Carry.Tally)
		ls.named[key] = p
		ls.ids[key.id] = key
	}
}

// forget stops counting the latest put-back message with an id.
func (ls *lines) forget(id string) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if key, ok := ls.ids[id]; ok {
		ls.remove(key)
	}
}

// returned stops counting the put-back messages among received ones. They may be early, because another host can promote them.
func (ls *lines) returned(ms []*Message) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if len(ls.named) == 0 {
		return
	}
	for _, m := range ms {
		ls.remove(keyOf(m.Delivery, m.Carry.Tally))
	}
}

// remove takes a message off the list, and stops counting it. The caller holds the lock.
func (ls *lines) remove(key messageKey) {
	p, ok := ls.named[key]
	if !ok {
		return
	}
	delete(ls.named, key)
	if ls.ids[key.id] == key {
		delete(ls.ids, key.id)
	}
	if p.line.due[p.due]--; p.line.due[p.due] <= 0 {
		delete(p.line.due, p.due)
	}
}

// prune forgets the messages that are due, and the lines without messages.
func (ls *lines) prune() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	now := seconds(time.Now())
	for key, p := range ls.named {
		if p.due < now {
			ls.remove(key)
		}
	}
	for key, l := range ls.all {
		maps.DeleteFunc(l.due, func(due int64, _ int) bool { return due < now })
		if !l.isLive() {
			delete(ls.all, key)
		}
	}
	if len(ls.all) == 0 { // maps keep their memory
		ls.all, ls.named, ls.ids = nil, nil, nil
	}
}
