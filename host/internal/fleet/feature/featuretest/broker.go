package featuretest

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// Call is what a host asks of a bucket.
type Call struct {
	Host, Bucket, Key string
	Writes            bool
}

// Fail asks fault before each call that reads or changes one key of a bucket. If fault returns an error, the call fails with it.
// With nil, all calls work again.
func (s *Site) Fail(fault func(Call) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = fault
}

// FailBucket makes each call to one bucket fail with err, in place of an earlier fault.
func (s *Site) FailBucket(name string, err error) {
	s.Fail(func(c Call) error {
		if c.Bucket == name {
			return err
		}
		return nil
	})
}

// Bucket opens a bucket, so that a test can read what hosts have stored, or store what an older host would.
func (s *Site) Bucket(name string) feature.Bucket {
	s.T.Helper()
	return checktest.Must(s.Broker.OpenBucket(s.T.Context(), drivers.BucketOptions{Name: name}))(s.T).(feature.Bucket)
}

func openBroker(t *testing.T) *memdriver.Driver {
	t.Helper()
	b := checktest.Must(memdriver.Open(t.Context(), memdriver.Options{Logger: slog.New(slog.DiscardHandler)}))(t)
	t.Cleanup(func() { checktest.OK(t, "closing the broker", b.Close(context.Background())) })
	return b
}

// kinds returns the drivers of one host.
func (s *Site) kinds(host string) []*drivers.Kind {
	kind := func(name string, broker *memdriver.Driver) *drivers.Kind {
		k := memdriver.Kind
		k.Name, k.Alone, k.Volatile = name, nil, false
		k.Open = func(_ context.Context, _ drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
			return driver{broker.Join(o.Worker), s, host}, nil
		}
		return &k
	}
	alone, bare := kind("alone", s.second), kind("bare", s.second)
	alone.Alone = memdriver.Kind.Alone
	bare.Values = false
	bare.Open = func(_ context.Context, _ drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		return struct{ drivers.Driver }{s.second.Join(o.Worker)}, nil
	}
	faulty := kind("faulty", s.Broker)
	faulty.Open = func(_ context.Context, _ drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		return faultyDriver{driver{s.Broker.Join(o.Worker), s, host}}, nil
	}
	return []*drivers.Kind{kind(memdriver.Kind.Name, s.Broker), kind("second", s.second), alone, bare, faulty}
}

// driver is one host's connection to the broker.
type driver struct {
	*memdriver.Driver
	site *Site
	host string
}

func (d driver) OpenBucket(ctx context.Context, o drivers.BucketOptions) (drivers.Bucket, error) {
	b, err := d.Driver.OpenBucket(ctx, o)
	if err != nil {
		return nil, err
	}
	return bucket{b.(feature.Bucket), d, o.Name}, nil
}

type bucket struct {
	feature.Bucket
	driver driver
	name   string
}

func (b bucket) unlessFailing(key []byte, writes bool, call func() error) error {
	s := b.driver.site
	if writes {
		s.checkKey(b.name, key)
	}
	s.mu.Lock()
	fault := s.fault
	s.mu.Unlock()
	if fault != nil {
		if err := fault(Call{Host: b.driver.host, Bucket: b.name, Key: string(key), Writes: writes}); err != nil {
			s.ExpectError(err.Error())
			return err
		}
	}
	return call()
}

func (b bucket) Get(ctx context.Context, key []byte) (value []byte, err error) {
	err = b.unlessFailing(key, false, func() error {
		value, err = b.Bucket.Get(ctx, key)
		return err
	})
	return value, err
}

func (b bucket) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.unlessFailing(key, true, func() error { return b.Bucket.Put(ctx, key, value, ttl) })
}

func (b bucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.unlessFailing(key, true, func() error { return b.Bucket.Create(ctx, key, value, ttl) })
}

func (b bucket) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	return b.unlessFailing(key, true, func() error { return b.Bucket.Replace(ctx, key, old, value, ttl) })
}

func (b bucket) Delete(ctx context.Context, key []byte) error {
	return b.unlessFailing(key, true, func() error { return b.Bucket.Delete(ctx, key) })
}
