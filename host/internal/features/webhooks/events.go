package webhooks

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// This file remembers the ids of events. An id is written only when the broker has confirmed its message, and each doubt counts as "not
// seen". So a fault can repeat an event, but it cannot lose one.

// Bucket has a record for each event, under the idempotency key of its message.
var Bucket = drivers.BucketOptions{Name: "guesthand.events", MaxKeys: 5_000_000, MaxBytes: 1 << 30, Expendable: true}

const (
	format = 1
	// storeTime is how long a request waits for the store, and how long the store is left alone after a failure. Slack waits 3 seconds.
	storeTime = 2 * time.Second
	// turnTime is how long the other hosts wait for one that sends an event to a broker without keys. Then they take it for dead.
	turnTime = 10 * time.Second
	// writeRest is the least time between two writes of ids, so that a busy host writes many at once. writeTime is the most for one.
	writeRest, writeTime = 20 * time.Millisecond, 10 * time.Second
	maxUnwritten         = 16 << 10
	writesAtOnce         = 16
)

// record is the value for an event. It has no ID while a host has the turn to send the event.
type record struct {
	ID string `json:"id,omitempty"`
	receipt
	fingerprint
}

// events is a host's way to the records.
type events struct {
	site *feature.Site
	// records and counters have the buckets by broker. Each is opened when it is first used.
	records, counters map[string]feature.Bucket
	unwritten         chan sentEvent
	restoreCounters   map[string]*restoreCounter // by queue; only write uses them
	failed            sync.Map                   // of the time.Time at which a store has last failed, by its broker
	warnings          rate.Sometimes
}

type sentEvent struct {
	hook    *hook
	key, id string
	first   fingerprint
	at      time.Time // of the broker's confirmation
}

func newEvents(site *feature.Site) *events {
	e := &events{site: site, unwritten: make(chan sentEvent, maxUnwritten), restoreCounters: map[string]*restoreCounter{},
		records: map[string]feature.Bucket{}, counters: map[string]feature.Bucket{}, warnings: rate.Sometimes{Interval: time.Minute}}
	for name, b := range site.Config().Brokers {
		if !b.NeedsStore() {
			e.records[name], e.counters[name] = site.Bucket(name, Bucket), site.Bucket(name, drivers.BucketOptions{Name: membership.Bucket})
		}
	}
	for _, h := range hooksOf(site.Config()) {
		if e.bucketOf(h, h.Name) != nil {
			e.gaugeOf(site.Config().BucketBroker(h.Queue))
		}
	}
	return e
}

func (e *events) warn(text string, err error, args ...any) {
	e.warnings.Do(func() { e.site.Log.Warn(text, append(args, logkey.Error, err)...) })
}

// bucketOf returns nil if no record is kept of an event.
func (e *events) bucketOf(h *hook, key string) feature.Bucket {
	if key == "" || h.Remember == 0 {
		return nil
	}
	return e.records[e.site.Config().BucketBroker(h.Queue)]
}

// ask calls the store for a request, unless the store has just failed. It reports whether the call has succeeded.
func (e *events) ask(ctx context.Context, h *hook, call func(context.Context) error) bool {
	store := e.site.Config().BucketBroker(h.Queue)
	if at, failed := e.failed.Load(store); failed && time.Since(at.(time.Time)) < storeTime {
		return false
	}
	asking, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	err := call(asking)
	if err != nil && !isFull(err) && ctx.Err() == nil { // write reports a full store, which still has the earlier ids
		e.failed.Store(store, time.Now())
		e.warn("could not ask the store for the id of an event, so repeats may run", err)
	}
	return err == nil
}

func isFull(err error) bool {
	return errors.Is(err, drivers.ErrQuota) || errors.Is(err, drivers.ErrFull)
}

// recall returns the record of an event. It has no ID if the caller must send a message. With takeTurns, other callers then wait for its note.
func (e *events) recall(ctx context.Context, h *hook, key string, takeTurns bool) record {
	b := e.bucketOf(h, key)
	for waits := b != nil; waits; waits = waits && clock.Sleep(ctx, 2*writeRest) {
		var text []byte
		if !e.ask(ctx, h, func(ctx context.Context) (err error) {
			text, err = cas.Read(ctx, b, []byte(key))
			return err
		}) {
			return record{}
		}
		var r record
		known := text != nil && stored.Check("the record", text, format) == nil && json.Unmarshal(text, &r) == nil
		if known && r.ID != "" && e.holds(ctx, h, r.receipt) {
			return r
		}
		if waits = takeTurns && known && r.ID == ""; takeTurns && !waits {
			e.ask(ctx, h, func(ctx context.Context) error {
				err := cas.SwapJSON(ctx, b, []byte(key), text, record{}, turnTime)
				if waits = errors.Is(err, cas.ErrConflict); waits {
					return nil
				}
				return err
			})
		}
	}
	return record{}
}

func (e *events) holds(ctx context.Context, h *hook, r receipt) bool {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	holds, err := r.holds(ctx, e.counterOf(h.Queue))
	if err != nil {
		e.warn("could not ask the broker whether it still has an event, so its repeat may run", err)
	}
	return holds
}

// once lets only one of the repeats that come together replay a dead letter.
func (e *events) once(ctx context.Context, h *hook, event, entry string, replay func() error) (done bool, err error) {
	b, key, taken := e.bucketOf(h, event), fmt.Sprintf("%s/%.8x", event, sha256.Sum256([]byte(entry))), false
	holds := b != nil && e.ask(ctx, h, func(ctx context.Context) error {
		err := b.Create(ctx, []byte(key), []byte("{}"), sendBudget)
		if taken = errors.Is(err, drivers.ErrExists); taken {
			return nil
		}
		return err
	})
	if taken {
		return false, nil
	}
	if err = replay(); err != nil && holds {
		e.forget(ctx, h, key)
	}
	return err == nil, err
}

// forget ends a turn after a failure, so that the provider's next try need not wait.
func (e *events) forget(ctx context.Context, h *hook, key string) {
	if b := e.bucketOf(h, key); b != nil {
		e.ask(context.WithoutCancel(ctx), h, func(ctx context.Context) error {
			if err := b.Delete(ctx, []byte(key)); !errors.Is(err, drivers.ErrNotFound) {
				return err
			}
			return nil
		})
	}
}

// note remembers an event whose message the broker has. The answer does not wait for that.
func (e *events) note(h *hook, key, id string, first fingerprint) {
	if id == "" || e.bucketOf(h, key) == nil {
		return
	}
	select {
	case e.unwritten <- sentEvent{h, key, id, first, time.Now()}:
	default:
		e.warn(forgets, errors.New("too many ids wait for the store"))
	}
}

const forgets = "could not remember the ids of events, so their repeats may run"

func (e *events) run(ctx context.Context) {
	for {
		select {
		case first := <-e.unwritten:
			e.writeAll(ctx, first)
			clock.Sleep(ctx, writeRest)
		case <-ctx.Done():
			return
		}
	}
}

// writeAll writes some events, and all that wait. It tries each only once: after an outage, the broker may lack the message.
func (e *events) writeAll(ctx context.Context, some ...sentEvent) {
	for range len(e.unwritten) {
		some = append(some, <-e.unwritten)
	}
	byQueue := map[string][]sentEvent{}
	for _, one := range some {
		byQueue[one.hook.Queue] = append(byQueue[one.hook.Queue], one)
	}
	for queue, all := range byQueue {
		if err := e.write(ctx, queue, all); err != nil {
			e.warn(forgets, err, logkey.Queue, queue)
		}
	}
}

func (e *events) write(ctx context.Context, queue string, all []sentEvent) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTime)
	defer cancel()
	w, store := cmp.Or(e.restoreCounters[queue], &restoreCounter{}), e.site.Config().BucketBroker(queue)
	e.restoreCounters[queue] = w
	// A counter that begins after a failure does not show what the broker has lost in it.
	if all = slices.DeleteFunc(all, func(one sentEvent) bool { return one.at.Before(w.failed) }); len(all) == 0 {
		return nil
	}
	r, err := w.raise(ctx, e.counterOf(queue), e.site.Config())
	if err != nil {
		return err
	}
	writes := make([]drivers.BucketWrite, len(all))
	for i, one := range all {
		writes[i] = drivers.BucketWrite{Key: []byte(one.key), TTL: one.hook.Remember}
		if writes[i].Value, err = json.Marshal(record{one.id, r, one.first}); err != nil {
			return err
		}
	}
	gauge := e.gaugeOf(store)
	for _, failure := range putAll(ctx, e.records[store], writes) {
		if isFull(failure) {
			gauge.Refused(1)
		} else if failure != nil {
			err = failure
		}
	}
	return err
}

func (e *events) gaugeOf(store string) *fill.Gauge {
	if g := e.site.Stores.Of(storeName, store); g != nil {
		return g
	}
	existing := Bucket
	existing.Existing = true
	return e.site.Stores.Add(fill.Store{Name: storeName, Place: store, Measure: e.site.Bucket(store, existing).Size})
}

func putAll(ctx context.Context, b drivers.Bucket, writes []drivers.BucketWrite) []error {
	if bulk, ok := b.(drivers.BulkWriter); ok {
		if errs := bulk.WriteMany(ctx, writes); !errors.Is(errs[0], drivers.ErrUnsupported) {
			return errs
		}
	}
	errs := make([]error, len(writes))
	var putting errgroup.Group
	putting.SetLimit(writesAtOnce)
	for i, w := range writes {
		putting.Go(func() error {
			errs[i] = b.Put(ctx, w.Key, w.Value, w.TTL)
			return nil
		})
	}
	_ = putting.Wait() // the errors are in errs
	return errs
}
