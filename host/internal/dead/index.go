package dead

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/limit"
)

// Index knows the causes of a queue's dead letters. There may be 100,000 of them, so it reads each only once, as
// long as none is removed.
type Index struct {
	at    Site
	queue string
	known atomic.Pointer[Known]

	mu      sync.Mutex
	by      limit.Key      // names the customer in groups
	groups  *causes.Groups // of the letters up to after
	after   string         // the entry that was read last
	resting time.Time      // until then, a few removed letters are no reason to read all again
}

// Known are the causes of the letters that were read so far.
type Known struct {
	Causes   []causes.Cause
	Letters  int
	Complete bool  // there were no more letters
	Err      error // why the rest could not be read
}

const (
	// indexStep is after how many new letters the index shows what it has found so far.
	indexStep = 2000
	// After reading all letters again, the index rests indexRest times as long, so that an open page costs little while
	// old letters expire. It can save up rest for indexBurst of reading.
	indexRest  = 100
	indexBurst = time.Minute
)

// NewIndex returns an empty index.
func NewIndex(at Site, queue string) *Index {
	x := &Index{at: at, queue: queue, by: at.Config().Customer, groups: at.newGroups()}
	x.known.Store(&Known{})
	return x
}

// Known returns what the index has found. It does not wait for an update.
func (x *Index) Known() Known { return *x.known.Load() }

// Update reads the new letters, and all of them again if some were removed. A moment ago there were count letters.
// Without exact, the index may still count some letters that are gone.
func (x *Index) Update(ctx context.Context, count int, exact bool) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if by := x.at.Config().Customer; by != x.by { // after a reload
		x.by, x.groups, x.after = by, x.at.newGroups(), ""
	}
	if count == 0 && x.groups.Len() == 0 {
		return nil
	}
	err := x.read(ctx, count)
	if err == nil && count < x.groups.Len() && (exact || count < x.groups.Len()/2 || time.Now().After(x.resting)) {
		err = x.readAgain(ctx)
	}
	if ctx.Err() == nil {
		x.known.Store(&Known{Causes: x.groups.List(), Letters: x.groups.Len(), Complete: err == nil, Err: err})
	}
	return err
}

// readAgain starts again with the oldest letter, if the broker has fewer letters than the index.
func (x *Index) readAgain(ctx context.Context) error {
	n, err := x.at.Count(ctx, x.queue)
	if err != nil || n.Dead >= x.groups.Len() {
		return err
	}
	began := time.Now()
	x.groups, x.after = x.at.newGroups(), ""
	err = x.read(ctx, n.Dead)
	saved := min(time.Since(x.resting), indexRest*indexBurst)
	x.resting = time.Now().Add(indexRest*time.Since(began) - saved)
	return err
}

// read reads to the end of about count letters.
func (x *Index) read(ctx context.Context, count int) error {
	d, err := x.at.Open(ctx, x.queue)
	if err != nil {
		return err
	}
	return Read(ctx, d, x.after, func(l drivers.DeadLetter) bool {
		x.groups.Add(l)
		x.after = l.Entry
		n := x.groups.Len()
		if n >= x.known.Load().Letters+indexStep && n < count {
			x.known.Store(&Known{Causes: x.groups.List(), Letters: n})
		}
		return true
	})
}
