package dead

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// Index groups the dead letters of a queue by their causes. There may be 100,000 letters, so the index reads each
// letter only once, as long as no letter is removed.
type Index struct {
	at    Site
	queue string
	known atomic.Pointer[Known]

	mu      chans.Mutex
	by      limit.Key      // the configured key that names a message's customer, as groups uses it
	groups  *causes.Groups // the causes of all letters up to the entry in the field after
	after   string         // the entry that was read last
	resting time.Time      // until this time, a few removed letters are no reason to read all letters again
}

// Known are the causes of the letters that were read so far.
type Known struct {
	Causes   []causes.Cause
	Letters  int
	Complete bool  // true if all letters were read
	Err      error // why the rest could not be read
}

const (
	// indexStep is after how many newly read letters the index publishes what it has found so far.
	indexStep = 2000
	// After the index has read all letters again, it rests for indexRest times as long as the reading took. So an open
	// dashboard costs little while old letters expire. Unused rest is saved up, and pays for at most indexBurst of
	// reading.
	indexRest  = 100
	indexBurst = time.Minute
)

// NewIndex returns an empty index.
func NewIndex(at Site, queue string) *Index {
	x := &Index{at: at, queue: queue, by: at.Config().Customer, groups: at.newGroups(queue)}
	x.known.Store(&Known{})
	return x
}

// Known returns what the index has found. It does not wait for an update.
func (x *Index) Known() Known { return *x.known.Load() }

// Update reads the new letters, and reads all letters again if some were removed. count is how many letters the broker
// had a moment ago. Unless exact is true, the index may still count some letters that are gone.
func (x *Index) Update(ctx context.Context, count int, exact bool) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if by := x.at.Config().Customer; by != x.by { // A reload has changed the key that names the customer, so start again.
		x.by = by
		x.groups = x.at.newGroups(x.queue)
		x.after = ""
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
	x.groups = x.at.newGroups(x.queue)
	x.after = ""
	err = x.read(ctx, n.Dead)
	saved := min(time.Since(x.resting), indexRest*indexBurst)
	x.resting = time.Now().Add(indexRest*time.Since(began) - saved)
	return err
}

// read adds the letters after x.after to the index. count is about how many letters exist in all.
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
