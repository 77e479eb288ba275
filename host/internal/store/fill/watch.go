package fill

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill/probe"
)

// Probe adds a store that measures itself.
func (b *Board) Probe(s Store) *probe.Probe {
	p := &probe.Probe{}
	s.Measure = func(context.Context) (size drivers.BucketSize, _ error) {
		size.Bytes, size.MaxBytes = p.Get()
		return size, nil
	}
	p.OnDropped = b.Add(s).Dropped
	return p
}

// Watch returns a bucket that counts on the gauge each write that its quota or a full broker refuses.
func (g *Gauge) Watch(b cas.ReadBucket) cas.ReadBucket { return watched{b, g} }

type watched struct {
	cas.ReadBucket
	gauge *Gauge
}

func (w watched) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return w.count(w.ReadBucket.Put(ctx, key, value, ttl))
}

func (w watched) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return w.count(w.ReadBucket.Create(ctx, key, value, ttl))
}

func (w watched) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	return w.count(w.ReadBucket.Replace(ctx, key, old, value, ttl))
}

func (w watched) count(err error) error {
	if errors.Is(err, drivers.ErrQuota) || errors.Is(err, drivers.ErrFull) {
		w.gauge.Refused(1)
	}
	return err
}
