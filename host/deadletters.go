package host

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/logkey"
)

// Dead letters are read in groups of deadChunk, or of up to mostDead while a group has less than smallDead bytes.
const (
	deadChunk = 8
	mostDead  = 256
	smallDead = 64 << 10
)

// wholeSample asks for all dead letters at once. Without Caps.BrowseDead, a driver receives all of them in each call anyway.
const wholeSample = math.MaxInt

// ReadDead calls f for each dead letter after an entry, oldest first, as long as f returns true.
func ReadDead(ctx context.Context, d drivers.DeadLetters, after string, f func(drivers.DeadLetter) bool) error {
	n := deadChunk
	if q, ok := d.(drivers.Queue); ok && !q.Info().Caps.BrowseDead {
		n = wholeSample
	}
	for {
		letters, err := d.ListDead(ctx, after, n)
		if err != nil || len(letters) == 0 {
			return err
		}
		size := 0
		for _, l := range letters {
			if !f(l) {
				return nil
			}
			size += len(l.Payload)
		}
		if n == wholeSample {
			return nil
		}
		after = letters[len(letters)-1].Entry
		n = deadChunk
		if size < smallDead {
			n = min(2*len(letters), mostDead)
		}
	}
}

// Causes implements Service.
func (o *Operations) Causes(ctx context.Context, queue string) ([]causes.Cause, error) {
	queues := []string{queue}
	if queue == "" {
		queues = slices.Sorted(maps.Keys(o.config().Queues))
	}
	var all []causes.Cause
	for _, name := range queues {
		d, err := o.Dead(ctx, name)
		if err != nil {
			return nil, err
		}
		g := o.newGroups()
		if err := ReadDead(ctx, d, "", func(l drivers.DeadLetter) bool { g.Add(l); return true }); err != nil {
			return nil, err
		}
		all = append(all, g.List()...)
	}
	return all, o.addOrigins(ctx, all)
}

func (o *Operations) newGroups() *causes.Groups {
	return &causes.Groups{Customer: causes.CustomerAt(o.config().Customer)}
}

// deadIndex knows the causes of a queue's dead letters. There may be 100,000 of them, so it reads each only once, as
// long as none is removed.
type deadIndex struct {
	operations *Operations
	queue      string
	known      atomic.Pointer[knownCauses]

	mu      sync.Mutex
	by      limit.Key      // names the customer in groups
	groups  *causes.Groups // of the letters up to after
	after   string         // the entry that was read last
	resting time.Time      // until then, a few removed letters are no reason to read all again
}

// knownCauses are the causes of the letters that were read so far.
type knownCauses struct {
	causes   []causes.Cause
	letters  int
	complete bool  // there were no more letters
	err      error // why the rest could not be read
}

const (
	// indexStep is after how many new letters the index shows what it has found so far.
	indexStep = 2000
	// After reading all letters again, the index rests indexRest times as long, so that an open page costs little while
	// old letters expire. It can save up rest for indexBurst of reading.
	indexRest  = 100
	indexBurst = time.Minute
)

func newDeadIndex(o *Operations, queue string) *deadIndex {
	x := &deadIndex{operations: o, queue: queue, by: o.config().Customer, groups: o.newGroups()}
	x.known.Store(&knownCauses{})
	return x
}

// refreshDead updates the indexes for overviews, which also show the errors.
func (h *Host) refreshDead(ctx context.Context) {
	queues, _ := h.brokerStates(ctx)
	if err := h.indexDead(ctx, queues, false); err != nil {
		h.log.Debug("could not read all dead letters for the overview", logkey.Error, err)
	}
}

// indexDead updates the indexes of these queues. Without exact, they may still count some letters that are gone.
func (h *Host) indexDead(ctx context.Context, queues []QueueStatus, exact bool) (err error) {
	for _, q := range queues {
		if q.Error == "" && h.worker.QueueInfo(q.Queue).Caps.BrowseDead {
			err = errors.Join(err, h.dead[q.Queue].update(ctx, q.Dead, exact))
		}
	}
	return err
}

// update reads the new letters, and all of them again if some were removed. A moment ago there were count letters.
func (x *deadIndex) update(ctx context.Context, count int, exact bool) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if by := x.operations.config().Customer; by != x.by { // after a reload
		x.by, x.groups, x.after = by, x.operations.newGroups(), ""
	}
	if count == 0 && x.groups.Len() == 0 {
		return nil
	}
	err := x.read(ctx, count)
	if err == nil && count < x.groups.Len() && (exact || count < x.groups.Len()/2 || time.Now().After(x.resting)) {
		err = x.readAgain(ctx)
	}
	if ctx.Err() == nil {
		x.known.Store(&knownCauses{causes: x.groups.List(), letters: x.groups.Len(), complete: err == nil, err: err})
	}
	return err
}

// readAgain starts again with the oldest letter, if the broker has fewer letters than the index.
func (x *deadIndex) readAgain(ctx context.Context) error {
	n, err := x.operations.count(ctx, x.queue)
	if err != nil || n.Dead >= x.groups.Len() {
		return err
	}
	began := time.Now()
	x.groups, x.after = x.operations.newGroups(), ""
	err = x.read(ctx, n.Dead)
	saved := min(time.Since(x.resting), indexRest*indexBurst)
	x.resting = time.Now().Add(indexRest*time.Since(began) - saved)
	return err
}

// read reads to the end of about count letters.
func (x *deadIndex) read(ctx context.Context, count int) error {
	d, err := x.operations.Dead(ctx, x.queue)
	if err != nil {
		return err
	}
	return ReadDead(ctx, d, x.after, func(l drivers.DeadLetter) bool {
		x.groups.Add(l)
		x.after = l.Entry
		n := x.groups.Len()
		if n >= x.known.Load().letters+indexStep && n < count {
			x.known.Store(&knownCauses{causes: x.groups.List(), letters: n})
		}
		return true
	})
}
