package peers

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// If a broker cannot find a cancelled message by its id, a mark for the message is stored in the state that all hosts
// share. The host that holds the message, or receives it next, ends the message and removes the mark.
const (
	// maxMarks is how many marks there may be at one broker. One that is older than markLife gives way to a new one.
	markLife = 30 * 24 * time.Hour
	maxMarks = 1000
	// Once there are maxUnlikely marks, unlikely marks (see Terms) are refused, so that room is left for the other
	// marks.
	maxUnlikely = maxMarks / 2
	// marksTick is how soon a host removes the marks of messages that ended there.
	marksTick = time.Second
)

// mark names a cancelled message.
type mark struct {
	// Place is QUEUE, or QUEUE?job=JOB&ticket=TICKET. Older hosts take the second form for an unknown queue, so they
	// cancel nothing and keep the mark. A new JSON field would not work: older hosts would ignore it, and drop it at
	// their next change of the state.
	Place string    `json:"queue"`
	ID    string    `json:"id"`
	Until time.Time `json:"until"` // markLife after the cancellation
	// Strict is Terms.Strict for a mark that older hosts must apply too. Other marks have strict=1 in their Place.
	Strict bool `json:"strict,omitempty"`
	// Among is Terms.Among. Older hosts drop it.
	Among int `json:"among,omitempty"`
}

// strictQuery cannot be a part of a job or a ticket in a Place, because their "=" is escaped.
const strictQuery = "strict=1"

// isStrict is also true for an old mark, because a message without a time has then probably been sent later.
func (m mark) isStrict() bool { return m.Strict || strings.Contains(m.Place, strictQuery) || m.isOld() }

func (m mark) isOld() bool { return time.Now().After(m.Until) }

// Terms say how certain it is that a cancellation will hit the intended message.
type Terms struct {
	// Unlikely is true if probably no such message is waiting. Unlikely marks are hidden from older hosts, which would
	// cancel a later message with the same id.
	Unlikely bool
	// Strict is true if the mark must spare a message whose send time is unknown, unless a host had received that
	// message before the cancellation.
	Strict bool
	// Among, unless it is 0, is how many messages were ready or in flight at the cancellation. A host that has received so many
	// new ones since then is past the message, and spares a later one whose send time is unknown.
	Among int
}

// read returns the mark's queue, and which messages the mark cancels there. If Place cannot be parsed, the queue is "".
func (m mark) read() (queue string, w worker.Mark) {
	queue, query, _ := strings.Cut(m.Place, "?")
	values, err := url.ParseQuery(query)
	if err != nil {
		return "", w
	}
	return queue, worker.Mark{Target: worker.Target{ID: m.ID, Jobs: values["job"], Ticket: values.Get("ticket")}, At: m.Until.Add(-markLife)}
}

// Cancel adds a mark, which cancels a message at its next delivery.
func (s *State) Cancel(queue string, w worker.Mark, t Terms) error {
	m := mark{Place: queue, ID: w.ID, Until: w.At.Add(markLife).UTC(), Among: t.Among}
	if w.Narrow() || t.Unlikely {
		values := url.Values{"job": w.Jobs}
		if w.Ticket != "" {
			values.Set("ticket", w.Ticket)
		}
		if t.Strict {
			values.Set("strict", "1")
		}
		m.Place += "?" + values.Encode()
	} else {
		m.Strict = t.Strict
	}
	room := maxMarks
	if t.Unlikely {
		room = maxUnlikely
	}
	s.Cancelled = slices.DeleteFunc(s.Cancelled, func(old mark) bool { return old.Place == m.Place && old.ID == m.ID })
	if n := len(s.Cancelled); n >= room && s.Cancelled[0].isOld() {
		s.Cancelled = s.Cancelled[1:]
	} else if n >= room {
		return fmt.Errorf("%d cancelled messages are still waiting for their next delivery: %w", n, drivers.ErrQuota)
	}
	s.Cancelled = append(s.Cancelled, m)
	return nil
}

// HeldElsewhere lists the messages with an id that other hosts hold. sure is false if a host did not answer.
func (l Lookup) HeldElsewhere(ctx context.Context, queue, id string) (held []worker.Waiting, sure bool, err error) {
	all, err := ask.Gather[worker.Waiting](ctx, l.Peers, ask.Question{Waiting: &ledger.Filter{Queue: queue, ID: id}})
	return slices.DeleteFunc(all.Items, func(w worker.Waiting) bool { return !w.Here }), len(all.Silent) == 0, err
}

// markedID is an id in a queue.
type markedID struct{ queue, id string }

// readMarks are the marks with one id, as they are stored and as the worker gets them.
type readMarks struct {
	stored []mark
	marks  []worker.Mark
}

// Marks is a host's copy of the marks at one broker. It implements worker.Marks and worker.TargetMarks.
type Marks struct {
	// all has the marks as they were last read. It is nil while there are none, so that a delivery costs one atomic load.
	all atomic.Pointer[map[markedID]readMarks]

	mu     sync.Mutex
	fresh  []mark                     // the new marks, which are not yet compared with the held messages
	done   map[mark]bool              // the marks whose messages have ended here, and which must be removed
	claims map[mark]*drivers.Delivery // for each mark, the first delivery that it has cancelled here
	ahead  map[mark]*countdown        // for the marks with Among whose message has not arrived here
}

func (l *Marks) with(queue, id string) readMarks {
	if all := l.all.Load(); all != nil {
		return (*all)[markedID{queue, id}]
	}
	return readMarks{}
}

// Size returns how many marks there are, and may be.
func (l *Marks) Size(context.Context) (drivers.BucketSize, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return drivers.BucketSize{Keys: len(l.claims), MaxKeys: maxMarks}, nil
}

// Has implements worker.Marks.
func (l *Marks) Has(queue, id string) bool { return len(l.Of(queue, id)) > 0 }

// Done implements worker.Marks.
func (l *Marks) Done(queue, id string) {
	for _, m := range l.Of(queue, id) {
		l.Used(queue, m)
	}
}

// Of implements worker.TargetMarks.
func (l *Marks) Of(queue, id string) []worker.Mark { return l.with(queue, id).marks }

// Used implements worker.TargetMarks.
func (l *Marks) Used(queue string, used worker.Mark) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.storedAs(queue, used) {
		l.done[m] = true
	}
}

// storedAs returns the stored forms of a mark. There are none once the mark is removed.
func (l *Marks) storedAs(queue string, w worker.Mark) (stored []mark) {
	read := l.with(queue, w.ID)
	for i, m := range read.marks {
		if m.At.Equal(w.At) && m.Ticket == w.Ticket && slices.Equal(m.Jobs, w.Jobs) {
			stored = append(stored, read.stored[i])
		}
	}
	return stored
}

// IsStrict reports whether a mark was made with Terms.Strict.
func (l *Marks) IsStrict(queue string, w worker.Mark) bool {
	return slices.ContainsFunc(l.storedAs(queue, w), mark.isStrict)
}

// Claim assigns a mark to a delivery, unless another delivery has already claimed the mark. It reports whether the mark
// now belongs to d.
func (l *Marks) Claim(queue string, w worker.Mark, d *drivers.Delivery) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	stored := l.storedAs(queue, w)
	if len(stored) == 0 || l.ahead[stored[0]].spares(d) {
		return false
	}
	if l.claims[stored[0]] == nil {
		l.claims[stored[0]] = d
	}
	return l.claims[stored[0]] == d
}

// set replaces the marks.
func (l *Marks) set(list []mark) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	all := map[markedID]readMarks{}
	claims := map[mark]*drivers.Delivery{}
	ahead := map[mark]*countdown{}
	for _, m := range list {
		m.Until = m.Until.UTC() // so that equal marks are equal keys
		queue, w := m.read()
		key := markedID{queue, m.ID}
		all[key] = readMarks{append(all[key].stored, m), append(all[key].marks, w)}
		claims[m] = l.claims[m]
		if !slices.Contains(l.with(queue, m.ID).stored, m) {
			l.fresh = append(l.fresh, m)
			if m.Among > 0 {
				ahead[m] = &countdown{queue: queue, since: now, left: m.Among}
			}
		} else if c := l.ahead[m]; c != nil {
			ahead[m] = c
		}
	}
	l.claims, l.ahead = claims, ahead
	if len(all) == 0 {
		l.all.Store(nil)
		return
	}
	l.all.Store(&all)
}

// removeDone removes the marks of messages that ended here.
func (f *Follower) removeDone(ctx context.Context, board *sharedlist.List[State]) error {
	l := &f.marks
	l.mu.Lock()
	gone := maps.Clone(l.done)
	l.mu.Unlock()
	if len(gone) == 0 {
		return nil
	}
	err := board.Change(ctx, func(s *State) error {
		s.Cancelled = slices.DeleteFunc(s.Cancelled, func(m mark) bool {
			m.Until = m.Until.UTC()
			return gone[m]
		})
		return nil
	})
	if err != nil {
		return fmt.Errorf("remove the marks of cancelled messages: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.done, func(m mark, _ bool) bool { return gone[m] })
	return nil
}

// cancelMarked cancels the newly marked messages that this host holds.
func (f *Follower) cancelMarked(ctx context.Context, h Host) {
	f.marks.mu.Lock()
	fresh := f.marks.fresh
	f.marks.fresh = nil
	f.marks.mu.Unlock()
	for _, stored := range fresh {
		queue, m := stored.read()
		if h.Peers.Applies(f.broker, queue) && len(h.Worker.CancelMarked(queue, m)) == 0 && h.endedSince(ctx, queue, m) {
			f.marks.Used(queue, m)
		}
	}
}

// endedSince reports whether a message was running here when it was marked, and ended before this host had read the
// mark. Such a mark would otherwise stay until it expires, and an older host would cancel a replay of the message.
func (h Host) endedSince(ctx context.Context, queue string, m worker.Mark) bool {
	// Skip old marks, because a starting host reads all marks, and querying the ledger for each is slow. Skip marks
	// with a ticket, because the ledger has no tickets.
	if time.Since(m.At) > time.Minute || m.Ticket != "" {
		return false
	}
	rows, err := h.Runs(ctx, ledger.Filter{Queue: queue, ID: m.ID, Since: m.At, MaxResult: 1})
	return err == nil && slices.ContainsFunc(rows, func(r ledger.Row) bool {
		return r.Final() && !r.Started.After(m.At) && (len(m.Jobs) == 0 || slices.Contains(m.Jobs, r.Job))
	})
}
