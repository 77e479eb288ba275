// Package journal stores what durable runs did, so that the next run of a message goes on where the last one was cut
// off.
//
// A journal is a row of parts in a bucket. Each part is encrypted and holds some steps. A run adds a part with
// Bucket.Create, so of two runs that both believe to have the message, only one can go on.
package journal

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// Journal is the journal of one message during one run.
type Journal struct {
	store *Store
	m     *Message
	past  []engine.Step
	began time.Time // when the oldest part was stored, or earlier
	own   int       // answers that this run got from outside
	used  bool      // there may be stored parts

	stood, unsure string // the last commit that stands, and the one that has no verdict yet; see Settle

	outdated *engine.RunStart // see from1

	named atomic.Pointer[row] // see row

	mu    sync.Mutex
	steps []engine.Step // not stored yet
	added int64         // the least size of all steps of this run, bytes

	busy    chan struct{} // holds one while a goroutine stores parts; guards what follows
	waiting [][]byte      // parts that are not stored yet
	stored  int           // parts
	size    int64         // of all parts, bytes
	gone    bool          // the message has ended
}

var _ engine.Journal = (*Journal)(nil)

// row returns where the parts are. It is made late, because runs that change nothing outside do not need it.
func (j *Journal) row() *row {
	if j.named.Load() == nil {
		j.named.CompareAndSwap(nil, j.store.keys.Row(nameOf("", j.m, j.m.EnqueuedAt.UnixMilli())))
	}
	return j.named.Load()
}

// Past implements engine.Journal.
func (j *Journal) Past() []engine.Step { return j.past }

// OnlyRepeated reports whether the run repeated earlier ones and got no answer of its own.
func (j *Journal) OnlyRepeated() bool { return len(j.past) > 1 && j.own == 0 }

// Use notes that an earlier version of the module runs the message, because the current one does not fit.
func (j *Journal) Use(digest string) { j.use(digest, false) }

// UseStrictly is Use for a run that finds no corrected setting and no renewed token, because they do not fit either.
func (j *Journal) UseStrictly(digest string) { j.use(digest, true) }

func (j *Journal) use(digest string, strict bool) {
	run := *lastRun(j.past)
	run.Digest, run.Seed, run.State, run.Strict = digest, nil, nil, strict
	run.Origin = j.originOf(digest)
	j.past = append(j.past, engine.Step{Run: &run})
	j.Add(engine.Step{Run: &run}, false)
}

// Settle precedes the run. An earlier one may have been cut off between storing some steps and their commit. committed is the name
// of the last commit that has really happened. The error is a *BadError.
func (j *Journal) Settle(committed string) error {
	if committed != "" && committed != j.unsure && committed != j.stood && j.m.Carry.Prior == 0 {
		return &BadError{"it has lost steps that are committed"}
	}
	if j.unsure != "" {
		verdict := &tape.Verdict{Commit: j.unsure, Stands: j.unsure == committed}
		j.past, j.unsure = judged(j.past, verdict), ""
		j.Add(engine.Step{Verdict: verdict}, false)
	}
	return nil
}

// Add implements engine.Journal.
func (j *Journal) Add(s engine.Step, soon bool) {
	if s.Answer != nil {
		j.own++
	}
	j.used = j.used || s.Call != nil && s.Call.Write || s.Sleep != nil || s.Commit != ""
	j.mu.Lock()
	j.added += minSize(s)
	if j.added <= j.m.Max { // otherwise Sync fails, but a run that only reads can finish
		j.steps = append(j.steps, s)
	}
	j.mu.Unlock()
	if soon {
		j.store.working.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			defer cancel()
			_ = j.Sync(ctx) // whatever is not stored yet is stored before the next call that changes something
		})
	}
}

// minSize returns how many bytes a stored step takes at least.
func minSize(s engine.Step) int64 {
	n := 32
	if s.Call != nil {
		n += len(s.Call.Target)
	}
	if s.Answer != nil {
		n += len(s.Answer.Header) + len(s.Answer.Body)
	}
	if s.Read != nil {
		for name, value := range *s.Read {
			if n += len(name); value != nil {
				n += len(*value)
			}
		}
	}
	return int64(n)
}

// patience is how long operations in the background may take.
const patience = 10 * time.Second

// Sync implements engine.Journal.
func (j *Journal) Sync(ctx context.Context) error {
	select {
	case j.busy <- struct{}{}:
		defer func() { <-j.busy }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if j.gone {
		return nil
	}
	// The journal does not show that another worker has the message if that one has finished it, and deleted the journal.
	if !j.m.Held() {
		return engine.ErrTaken
	}
	j.mu.Lock()
	steps, added := j.steps, j.added
	j.steps = nil
	j.mu.Unlock()
	if len(steps) > 0 {
		if err := j.pack(steps); err != nil {
			return err
		}
	}
	if max(j.size, added) > j.m.Max {
		return fmt.Errorf("%w: it may have %d bytes (durable.max)", engine.ErrJournalFull, j.m.Max)
	}
	for len(j.waiting) > 0 {
		err := j.create(ctx, j.waiting[0])
		if errors.Is(err, engine.ErrTaken) && j.stored == 0 {
			if err = j.giveWay(ctx); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		j.waiting = j.waiting[1:]
		j.stored++
	}
	return nil
}

// Close stores the last steps of a run whose message will run again. It does nothing if the message has no journal yet,
// because nothing outside was changed.
func (j *Journal) Close(ctx context.Context) error {
	if !j.used {
		return nil
	}
	return j.Sync(ctx)
}

// spare is how much longer than Message.Keep a new part is kept, so that most journals never have to be extended.
func (j *Journal) spare() time.Duration { return j.m.Keep / 10 }

// Extend keeps the journal for the delay, and for Message.Keep after that.
func (j *Journal) Extend(ctx context.Context, delay time.Duration) error {
	if time.Since(j.began)+delay <= j.spare() {
		return nil
	}
	j.busy <- struct{}{}
	defer func() { <-j.busy }()
	parts, ctx := errgroup.WithContext(ctx)
	parts.SetLimit(extendAtOnce)
	for n := range j.stored {
		parts.Go(func() error { return j.row().Expire(ctx, j.store.bucket, n, delay+j.m.Keep+j.spare()) })
	}
	return parts.Wait()
}

// extendAtOnce is the number of parts that are extended at the same time. Each takes two round trips.
const extendAtOnce = 16

// pack turns steps into parts.
func (j *Journal) pack(steps []engine.Step) error {
	text, err := json.Marshal(steps)
	if err != nil {
		return fmt.Errorf("encode: %w", err)
	}
	for first := true; first || len(text) > 0; first = false {
		n := min(len(text), maxPart)
		part := j.row().Seal(j.stored+len(j.waiting), text[:n], first, n == len(text))
		text = text[n:]
		j.waiting = append(j.waiting, part)
		j.size += int64(len(part))
	}
	return nil
}

// create stores the next part. If an earlier try has stored it although it failed, that is a success.
func (j *Journal) create(ctx context.Context, part []byte) error {
	key := j.row().Key(j.stored)
	for wait := 20 * time.Millisecond; ; wait = min(2*wait, time.Second) {
		err := j.store.bucket.Create(ctx, key, part, j.m.Keep+j.spare())
		if errors.Is(err, drivers.ErrExists) {
			var there []byte
			if there, err = j.store.bucket.Get(ctx, key); err == nil && !bytes.Equal(there, part) {
				return engine.ErrTaken
			}
		}
		if err == nil || drivers.Refused(err) || errors.Is(err, drivers.ErrQuota) {
			return err
		}
		if !clock.Sleep(ctx, wait) {
			return err
		}
	}
}

// afterEnd is how long a journal outlives its message. A broker that crashes may lose an acknowledgement that it has
// confirmed, and deliver the message again.
const afterEnd = 15 * time.Minute

// slotWait is the longest time that Forget waits. Its caller also acknowledges other messages.
const slotWait = time.Second

// takeSlot waits for a slot and reports whether it got one. If the wait times out, later calls skip it until the
// store has released a journal again.
func (s *Store) takeSlot() bool {
	select {
	case s.slots <- struct{}{}:
		return true
	default:
	}
	if !s.stuck.Load() {
		select {
		case s.slots <- struct{}{}:
			return true
		case <-time.After(slotWait):
			s.stuck.Store(true)
		}
	}
	return false
}

// Forget lets the journal expire soon, after its message has ended. It works in the background, and gives up if the store
// is too slow.
func (j *Journal) Forget() {
	if !j.used {
		return
	}
	s := j.store
	if !s.takeSlot() {
		s.log.Debug("the store is too slow to release the journal of a message that has ended, it will expire later")
		return
	}
	s.working.Go(func() {
		defer func() { <-s.slots }()
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		j.busy <- struct{}{} // the last answer may still be on its way
		defer func() { <-j.busy }()
		j.gone = true
		if err := j.release(ctx); err != nil {
			s.log.Debug("could not release the journal of a message that has ended, it will expire later", logkey.Error, err)
			return
		}
		s.stuck.Store(false)
	})
}

func (j *Journal) release(ctx context.Context) error {
	m, row := j.m, j.row()
	if m.Carry.Prior > 0 {
		if err := j.store.expireTombstone(ctx, m, row.Name); err != nil {
			return err
		}
	}
	for n := j.stored - 1; n >= 0; n-- {
		if err := row.Expire(ctx, j.store.bucket, n, afterEnd); err != nil && !errors.Is(err, drivers.ErrNotFound) {
			return err
		}
	}
	return nil
}
