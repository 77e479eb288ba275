package cohort

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// maxCells is how many values of one kind a host remembers.
const maxCells = 256

// cells reads and changes one kind of value, and remembers what it saw last. A missing value is the zero T.
type cells[K comparable, T any] struct {
	o      *Options
	key    func(K) string
	decode func([]byte, *T) error
	encode func(*T) ([]byte, error)

	mu  sync.Mutex
	all map[K]*cell[T]
}

type cell[T any] struct {
	turn chan struct{} // holds one during a request, so that the goroutines of a host do not compete at the broker
	last atomic.Pointer[version[T]]
}

// version is a value that was current at some time after asked. It is read-only.
type version[T any] struct {
	text  []byte
	value *T
	asked time.Time
}

func (cs *cells[K, T]) cell(name K) *cell[T] {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.all[name]
	if c == nil {
		if cs.all == nil || len(cs.all) >= maxCells {
			cs.all = map[K]*cell[T]{}
		}
		c = &cell[T]{turn: make(chan struct{}, 1)}
		cs.all[name] = c
	}
	return c
}

func (c *cell[T]) lock(ctx context.Context) error {
	select {
	case c.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *cell[T]) unlock() { <-c.turn }

// readTime is how long the store may take to return a value.
const readTime = 10 * time.Second

// read returns a value that was current at some time after since. The caller must not change it.
func (cs *cells[K, T]) read(ctx context.Context, name K, since time.Time) (*T, error) {
	c := cs.cell(name)
	if v := c.last.Load(); v != nil && v.asked.After(since) {
		return v.value, nil
	}
	ctx, cancel := context.WithTimeout(ctx, readTime)
	defer cancel()
	if err := c.lock(ctx); err != nil {
		return nil, err
	}
	defer c.unlock()
	if v := c.last.Load(); v == nil || !v.asked.After(since) {
		if err := cs.load(ctx, name, c); err != nil {
			return nil, err
		}
	}
	return c.last.Load().value, nil
}

func (cs *cells[K, T]) load(ctx context.Context, name K, c *cell[T]) error {
	asked := time.Now()
	text, err := cs.o.Existing.Get(ctx, []byte(cs.key(name)))
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	value, err := cs.parse(name, text)
	if err == nil {
		c.last.Store(&version[T]{text, value, asked})
	}
	return err
}

func (cs *cells[K, T]) parse(name K, text []byte) (*T, error) {
	value := new(T)
	if text == nil {
		return value, nil
	}
	if err := cs.decode(text, value); err != nil {
		return nil, fmt.Errorf("key %s of bucket %s: %w", cs.key(name), BucketName, err)
	}
	return value, nil
}

// update changes a value, and returns the result, which the caller must not change. edit may be called several times,
// also with a value that has its own change already. Only the last call counts.
func (cs *cells[K, T]) update(ctx context.Context, name K, ttl time.Duration, edit func(*T) error) (*T, error) {
	c := cs.cell(name)
	if err := c.lock(ctx); err != nil {
		return nil, err
	}
	defer c.unlock()
	fresh := c.last.Load() == nil
	backoff := func(conflicts int) error {
		fresh = true
		if conflicts > 2 {
			time.Sleep(rand.N(time.Duration(min(conflicts-1, 20)) * time.Millisecond))
		}
		return nil
	}
	var value *T
	err := cas.Retry(backoff, func() error {
		if fresh {
			if err := cs.load(ctx, name, c); err != nil {
				value = nil
				return err
			}
		}
		err := cs.rewrite(ctx, name, c, fresh, ttl, edit)
		value = c.last.Load().value
		return err
	})
	return value, err
}

// rewrite edits the value that was seen last. Unless that is fresh, only a write proves that it was current.
func (cs *cells[K, T]) rewrite(ctx context.Context, name K, c *cell[T], fresh bool, ttl time.Duration, edit func(*T) error) error {
	old := c.last.Load().text
	value, err := cs.parse(name, old)
	if err != nil {
		return err
	}
	var text []byte
	if err = edit(value); err == nil {
		text, err = cs.encode(value)
	}
	if err != nil || bytes.Equal(text, old) {
		if !fresh {
			return cas.ErrConflict
		}
		return err
	}
	asked := time.Now()
	err = cas.Swap(ctx, cs.o.Bucket, []byte(cs.key(name)), old, text, ttl)
	if err == nil {
		c.last.Store(&version[T]{text, value, asked})
	}
	return err
}

// remove deletes a value, if there is one.
func (cs *cells[K, T]) remove(ctx context.Context, name K) error {
	c := cs.cell(name)
	if err := c.lock(ctx); err != nil {
		return err
	}
	defer c.unlock()
	asked := time.Now()
	if err := cs.o.Bucket.Delete(ctx, []byte(cs.key(name))); err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	c.last.Store(&version[T]{nil, new(T), asked})
	return nil
}

func decodeJSON[T any](text []byte, v *T) error {
	if err := stored.Check("the value", text, Format); err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}

func encodeJSON[T any](v *T) ([]byte, error) { return json.Marshal(v) }
