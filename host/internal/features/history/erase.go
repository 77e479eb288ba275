package history

import (
	"context"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
)

// HoldUntil makes the host hand over no runs until erased is closed. Call it before the host runs.
func (h *History) HoldUntil(erased <-chan struct{}) { h.erased = erased }

// awaitErasures reports whether the host may hand over runs. It waits for that until ctx ends.
func (h *History) awaitErasures(ctx context.Context) bool {
	if h.held() {
		select {
		case <-h.erased:
		case <-ctx.Done():
		}
	}
	return !h.held()
}

func (h *History) held() bool {
	select {
	case <-h.erased:
		return false
	default:
		return h.erased != nil
	}
}

// Erase deletes runs in the database, if there is one, and returns their number. That includes the runs that this host has read from
// its ledger before the call.
func (h *History) Erase(ctx context.Context, e pghistory.Erasure) (int, error) {
	if h.store == nil {
		return 0, nil
	}
	if h.sender != nil && !e.DryRun {
		h.sender.adding.Lock()
		defer h.sender.adding.Unlock()
	}
	n, err := h.store.Erase(ctx, e)
	if err != nil {
		return n, fmt.Errorf("the history: %w", err)
	}
	return n, nil
}
