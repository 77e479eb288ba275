package feature

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Parts are the open features. Each method uses the field of that name in all of them.
type Parts []Part

// Of returns the Part.Value of type *T, or nil. While features are opened, it finds only the earlier ones.
func Of[T any](parts Parts) *T { return Implementing[*T](parts) }

// Implementing is Of for an interface, by which a feature can use one that imports it.
func Implementing[T any](parts Parts) (none T) {
	for i := range parts {
		if value, ok := parts[i].Value.(T); ok {
			return value
		}
	}
	return none
}

// Stages returns all Part.Stages.
func (parts Parts) Stages() (all []stage.Stage) {
	for _, p := range parts {
		all = append(all, p.Stages...)
	}
	return all
}

// Letters wraps dead letters in each Part.Letters.
func (parts Parts) Letters(queue string, q drivers.Queue, d drivers.DeadLetters) drivers.DeadLetters {
	for _, p := range parts {
		if p.Letters != nil {
			d = p.Letters(queue, q, d)
		}
	}
	return d
}

// Canceller wraps a canceller in each Part.Canceller.
func (parts Parts) Canceller(queue string, q drivers.Queue, c drivers.Canceller) drivers.Canceller {
	for _, p := range parts {
		if p.Canceller != nil {
			c = p.Canceller(queue, q, c)
		}
	}
	return c
}

// Entry returns what a host announces: the fields of its own struct, and those of each Part.Entry.
func (parts Parts) Entry(own any) json.Marshaler {
	all := entry{own}
	for _, p := range parts {
		if p.Entry != nil {
			all = append(all, p.Entry)
		}
	}
	return all
}

type entry []any

// MarshalJSON implements json.Marshaler.
func (e entry) MarshalJSON() ([]byte, error) {
	fields := map[string]json.RawMessage{}
	for _, part := range e {
		text, err := json.Marshal(part)
		if err == nil {
			err = json.Unmarshal(text, &fields)
		}
		if err != nil {
			return nil, err
		}
	}
	return json.Marshal(fields)
}

// Entries returns the fields of T that the other hosts have announced. A host that lacks a feature leaves them zero. The field
// "worker" has the host's name.
func Entries[T any](ctx context.Context, f *membership.Fleet) ([]T, error) {
	texts, err := f.Entries(ctx)
	if err != nil {
		return nil, err
	}
	var all []T
	for _, text := range texts {
		var e T
		if err := json.Unmarshal(text, &e); err != nil {
			return nil, fmt.Errorf("the entry of another host: %w", err)
		}
		all = append(all, e)
	}
	return all, nil
}

// Answers returns a Part.Answer for a feature that asks other hosts with a struct Q. The names of its fields in JSON must be the
// feature's own, because answer gets the questions of all features. Those of the others leave Q zero.
func Answers[Q any](answer func(context.Context, Q) (any, error)) func(context.Context, json.RawMessage) (any, error) {
	return func(ctx context.Context, text json.RawMessage) (any, error) {
		var q Q
		if err := json.Unmarshal(text, &q); err != nil {
			return nil, err
		}
		return answer(ctx, q)
	}
}

// Answer returns the first answer of a Part.Answer, or nil.
func (parts Parts) Answer(ctx context.Context, q *ask.Question) (any, error) {
	for _, p := range parts {
		if p.Answer != nil {
			if answer, err := p.Answer(ctx, q.Text); answer != nil || err != nil {
				return answer, err
			}
		}
	}
	return nil, nil
}

// Run calls each Part.Run at the same time, and waits for them.
func (parts Parts) Run(ctx context.Context) error {
	var running sync.WaitGroup
	errs := make([]error, len(parts))
	for i, p := range parts {
		if p.Run != nil {
			running.Go(func() {
				if err := p.Run(ctx); !errors.Is(err, context.Canceled) {
					errs[i] = err
				}
			})
		}
	}
	running.Wait()
	return errors.Join(errs...)
}

// Prepare calls each Part.Prepare.
func (parts Parts) Prepare(ctx context.Context) {
	for _, p := range parts {
		if p.Prepare != nil {
			p.Prepare(ctx)
		}
	}
}

// Serve calls each Part.Serve at the same time, and waits for them.
func (parts Parts) Serve(ctx context.Context) {
	var serving sync.WaitGroup
	for _, p := range parts {
		if p.Serve != nil {
			serving.Go(func() { p.Serve(ctx) })
		}
	}
	serving.Wait()
}

// Reload calls each Part.Reload.
func (parts Parts) Reload(ctx context.Context) (errs []error) {
	for _, p := range parts {
		if p.Reload != nil {
			errs = append(errs, p.Reload(ctx)...)
		}
	}
	return errs
}

// Problems calls each Part.Problems.
func (parts Parts) Problems(away map[string]error) (all []problems.Problem) {
	for _, p := range parts {
		if p.Problems != nil {
			all = append(all, p.Problems(away)...)
		}
	}
	return all
}

// Metrics returns each Part.Metrics.
func (parts Parts) Metrics() (all []prometheus.Collector) {
	for _, p := range parts {
		if p.Metrics != nil {
			all = append(all, p.Metrics)
		}
	}
	return all
}

// Close calls each Part.Close, the last one first, because a feature may use the earlier ones until it is closed.
func (parts Parts) Close(ctx context.Context) error {
	var errs []error
	for _, p := range slices.Backward(parts) {
		if p.Close != nil {
			errs = append(errs, p.Close(ctx))
		}
	}
	return errors.Join(errs...)
}

// RunEach returns a Part.Run for a feature that has a store at each broker.
func RunEach[T interface{ Run(context.Context) }](stores map[string]T) func(context.Context) error {
	return func(ctx context.Context) error {
		var running sync.WaitGroup
		for _, s := range stores {
			running.Go(func() { s.Run(ctx) })
		}
		running.Wait()
		return nil
	}
}

// Notes calls each Part.Notes.
func (parts Parts) Notes() (all []problems.Problem) {
	for _, p := range parts {
		if p.Notes != nil {
			all = append(all, p.Notes()...)
		}
	}
	return all
}
