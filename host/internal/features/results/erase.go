package results

import (
	"context"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/pipeline/kept"
)

// HoldUntil is kept.Store.HoldUntil for all stores.
func (r *Results) HoldUntil(erased <-chan struct{}) {
	for _, s := range r.stores {
		s.HoldUntil(erased)
	}
}

// EraseHere deletes results in this host's file, and returns their number.
func (r *Results) EraseHere(ctx context.Context, e kept.Erasure) (int, error) {
	e.StoreOf = r.StoreOf
	n, err := r.file.Erase(ctx, e)
	if err != nil {
		return n, fmt.Errorf("the file of results: %w", err)
	}
	return n, nil
}

// EraseShared deletes results at the brokers, and returns their number.
func (r *Results) EraseShared(ctx context.Context, e kept.Erasure) (total int, err error) {
	e.StoreOf = r.StoreOf
	for broker, s := range r.stores {
		n, err := s.EraseShared(ctx, e)
		if err != nil {
			return total, fmt.Errorf("the results at broker %s: %w", broker, err)
		}
		total += n
	}
	return total, nil
}
