package swarm_test

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// memoryBroker is for bubbles. Its calls pass through the link of their process.
func memoryBroker(t *testing.T) broker {
	shared := checktest.Must(memdriver.Open(t.Context(), memdriver.Options{Logger: slog.New(slog.DiscardHandler)}))(t)
	t.Cleanup(func() { checktest.OK(t, "closing the broker", shared.Close(context.Background())) })
	connect := func(l *link) (*drivers.Kind, string) {
		kind := memdriver.Kind
		kind.Alone, kind.Volatile = nil, false
		kind.Open = func(_ context.Context, _ drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
			return linkedDriver{shared.Join(o.Worker), l}, nil
		}
		return &kind, ""
	}
	backUp := func() func() {
		b := checktest.Must(shared.OpenBucket(t.Context(), drivers.BucketOptions{Name: membership.Bucket, Existing: true}))(t)
		return b.(interface{ BackupBroker() func() }).BackupBroker()
	}
	setBack := func(step time.Duration) {
		for _, name := range []string{merge.Bucket.Name, schedules.Bucket} {
			b := checktest.Must(shared.OpenBucket(t.Context(), drivers.BucketOptions{Name: name, Existing: true}))(t)
			moveTimes(t, b.(memoryBucket), step)
		}
	}
	return broker{connect: connect, backUp: backUp, setBack: setBack, simulated: true}
}

// through makes a call of the broker, unless the link fails. The call may take effect although its caller gets an error.
func through[T any](l *link, call func() (T, error)) (none T, err error) {
	f := l.next()
	time.Sleep(f.lag / 2)
	if !l.lives() || !f.arrives {
		return none, errLink
	}
	answer, err := call()
	time.Sleep(f.lag / 2)
	if !l.lives() || !f.answered {
		return none, errLink
	}
	return answer, err
}

func (l *link) do(call func() error) error {
	_, err := through(l, func() (any, error) { return nil, call() })
	return err
}

// doEach is for a call that has an error for each of n items.
func (l *link) doEach(n int, call func() []error) []error {
	errs, err := through(l, func() ([]error, error) { return call(), nil })
	if err != nil {
		return slices.Repeat([]error{err}, n)
	}
	return errs
}

type linkedDriver struct {
	*memdriver.Driver
	l *link
}

func (d linkedDriver) Ping(ctx context.Context) error {
	return d.l.do(func() error { return d.Driver.Ping(ctx) })
}

// Close leaves the messages of a killed process leased.
func (d linkedDriver) Close(ctx context.Context) error {
	if d.l.isCut() {
		return errLink
	}
	return d.Driver.Close(ctx)
}

func (d linkedDriver) OpenQueue(ctx context.Context, o drivers.QueueOptions) (drivers.Queue, error) {
	q, err := d.Driver.OpenQueue(ctx, o)
	if err != nil {
		return nil, err
	}
	return linkedQueue{q.(memoryQueue), linkedFinder{q.(drivers.Finder), d.l}}, nil
}

func (d linkedDriver) OpenBucket(ctx context.Context, o drivers.BucketOptions) (drivers.Bucket, error) {
	b, err := d.Driver.OpenBucket(ctx, o)
	if err != nil {
		return nil, err
	}
	return linkedBucket{b.(memoryBucket), d.l}, nil
}

type memoryQueue interface {
	drivers.Queue
	drivers.DeadLetters
	drivers.Lister
	drivers.Narrower
	drivers.Subqueues
	DeadSize(context.Context) (drivers.BucketSize, error)
}

type linkedQueue struct {
	memoryQueue
	linkedFinder
}

func (q linkedQueue) Receive(ctx context.Context, n int) ([]*drivers.Delivery, error) {
	return through(q.l, func() ([]*drivers.Delivery, error) { return q.memoryQueue.Receive(ctx, n) })
}

func (q linkedQueue) ReceiveFrom(ctx context.Context, want map[string]int) (map[string][]*drivers.Delivery, error) {
	return through(q.l, func() (map[string][]*drivers.Delivery, error) { return q.memoryQueue.ReceiveFrom(ctx, want) })
}

func (q linkedQueue) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	return q.l.doEach(len(ds), func() []error { return q.memoryQueue.Renew(ctx, ds) })
}

func (q linkedQueue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	return q.l.doEach(len(ss), func() []error { return q.memoryQueue.Settle(ctx, ss) })
}

func (q linkedQueue) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	sent, err := through(q.l, func() ([]drivers.Sent, error) {
		if !q.l.takesSends() {
			return nil, errLink
		}
		return q.memoryQueue.Send(ctx, ms), nil
	})
	if err != nil {
		return slices.Repeat([]drivers.Sent{{Err: err}}, len(ms))
	}
	return sent
}

func (q linkedQueue) Counts(ctx context.Context) (drivers.Counts, error) {
	return through(q.l, func() (drivers.Counts, error) { return q.memoryQueue.Counts(ctx) })
}

func (q linkedQueue) Close(ctx context.Context) error {
	if q.l.isCut() {
		return errLink
	}
	return q.memoryQueue.Close(ctx)
}

func (q linkedQueue) ListDead(ctx context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	return through(q.l, func() ([]drivers.DeadLetter, error) { return q.memoryQueue.ListDead(ctx, after, limit) })
}

func (q linkedQueue) GetDead(ctx context.Context, id string) ([]drivers.DeadLetter, error) {
	return through(q.l, func() ([]drivers.DeadLetter, error) { return q.memoryQueue.GetDead(ctx, id) })
}

func (q linkedQueue) ReplayDead(ctx context.Context, entry string) error {
	return q.l.do(func() error { return q.memoryQueue.ReplayDead(ctx, entry) })
}

func (q linkedQueue) DropDead(ctx context.Context, entry string) error {
	return q.l.do(func() error { return q.memoryQueue.DropDead(ctx, entry) })
}

func (q linkedQueue) ListWaiting(ctx context.Context, o drivers.ListOptions) (drivers.Page, error) {
	return through(q.l, func() (drivers.Page, error) { return q.memoryQueue.ListWaiting(ctx, o) })
}

func (q linkedQueue) At(entry string, match func(*drivers.Delivery) bool) drivers.Finder {
	return linkedFinder{q.memoryQueue.At(entry, match), q.l}
}

func (q linkedQueue) Narrow(match func(*drivers.Delivery) bool) drivers.Finder {
	return linkedFinder{q.memoryQueue.Narrow(match), q.l}
}

type linkedFinder struct {
	finder drivers.Finder
	l      *link
}

func (f linkedFinder) FindWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return through(f.l, func() ([]*drivers.Delivery, error) { return f.finder.FindWaiting(ctx, id) })
}

func (f linkedFinder) DropWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return through(f.l, func() ([]*drivers.Delivery, error) { return f.finder.DropWaiting(ctx, id) })
}

func (f linkedFinder) PromoteWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	return through(f.l, func() ([]*drivers.Delivery, error) { return f.finder.PromoteWaiting(ctx, id) })
}

type memoryBucket interface {
	drivers.Bucket
	drivers.Replacer
	drivers.Expirer
	drivers.Clearer
	drivers.KeyLister
	drivers.Sizer
}

type linkedBucket struct {
	memoryBucket
	l *link
}

func (b linkedBucket) Get(ctx context.Context, key []byte) ([]byte, error) {
	return through(b.l, func() ([]byte, error) { return b.memoryBucket.Get(ctx, key) })
}

func (b linkedBucket) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.l.do(func() error { return b.memoryBucket.Put(ctx, key, value, ttl) })
}

func (b linkedBucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.l.do(func() error { return b.memoryBucket.Create(ctx, key, value, ttl) })
}

func (b linkedBucket) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	return b.l.do(func() error { return b.memoryBucket.Replace(ctx, key, old, value, ttl) })
}

func (b linkedBucket) Delete(ctx context.Context, key []byte) error {
	return b.l.do(func() error { return b.memoryBucket.Delete(ctx, key) })
}

func (b linkedBucket) Clear(ctx context.Context) error {
	return b.l.do(func() error { return b.memoryBucket.Clear(ctx) })
}
