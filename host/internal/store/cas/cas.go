// Package cas lets several hosts change one value of a bucket without a lock, by compare and swap.
//
// A host reads the value, computes a new one, and writes it with [Swap]. If another host has changed the value in
// between, the write is refused, and [Retry] runs all three steps again.
package cas

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// ErrConflict means that the value which the caller has read is out of date. Nothing was written.
var ErrConflict = errors.New("another host was faster")

// Bucket is the part of a driver's bucket that Swap needs.
type Bucket interface {
	Create(ctx context.Context, key, value []byte, ttl time.Duration) error
	drivers.Replacer
}

// ReadBucket is a Bucket that can also be read and written without a condition.
type ReadBucket interface {
	drivers.Bucket
	drivers.Replacer
}

// Read returns the value of a key as Swap needs it: nil if the key has none.
func Read(ctx context.Context, b drivers.Bucket, key []byte) ([]byte, error) {
	return forSwap(b.Get(ctx, key))
}

func forSwap(value []byte, err error) ([]byte, error) {
	switch {
	case errors.Is(err, drivers.ErrNotFound):
		return nil, nil
	case err == nil && value == nil:
		return []byte{}, nil
	}
	return value, err
}

// Peeker is a bucket that has a cheaper Get for a value that never expires. Its answer may come from a replica that lags.
type Peeker interface {
	Peek(ctx context.Context, key []byte) ([]byte, error)
}

// Peek is Read for a value that never expires, and that hosts poll only to learn when they must read other values.
func Peek(ctx context.Context, b drivers.Bucket, key []byte) ([]byte, error) {
	if p, ok := b.(Peeker); ok {
		return forSwap(p.Peek(ctx, key))
	}
	return Read(ctx, b, key)
}

// Swap stores value if the key still has the value old. A nil old means that the key had no value.
// The error is ErrConflict if the key has changed. After any other error, value may or may not be stored.
func Swap(ctx context.Context, b Bucket, key, old, value []byte, ttl time.Duration) error {
	var err error
	if old == nil {
		err = b.Create(ctx, key, value, ttl)
	} else {
		err = b.Replace(ctx, key, old, value, ttl)
	}
	if errors.Is(err, drivers.ErrExists) || errors.Is(err, drivers.ErrNotFound) {
		return ErrConflict
	}
	return err
}

// SwapJSON is Swap for the JSON of a value.
func SwapJSON(ctx context.Context, b Bucket, key, old []byte, value any, ttl time.Duration) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return Swap(ctx, b, key, old, text, ttl)
}

// Backoff waits before the next attempt. conflicts is the number of attempts that have failed so far, from 1.
// An error ends Retry.
type Backoff func(conflicts int) error

// Immediately is the Backoff that does not wait.
func Immediately(int) error { return nil }

// Jitter returns the Backoff that waits for a random time, up to 5 ms for each conflict and at most 100 ms. It ends with ctx.
func Jitter(ctx context.Context) Backoff {
	return func(conflicts int) error {
		clock.Sleep(ctx, rand.N(time.Duration(min(conflicts, 20))*5*time.Millisecond))
		return ctx.Err()
	}
}

// Retry calls attempt until it returns something other than ErrConflict, and returns that result. So a write whose
// answer was lost is not repeated. Each attempt reads the value, changes it, and calls Swap.
func Retry(backoff Backoff, attempt func() error) error {
	for conflicts := 1; ; conflicts++ {
		if err := attempt(); !errors.Is(err, ErrConflict) {
			return err
		}
		if err := backoff(conflicts); err != nil {
			return err
		}
	}
}
