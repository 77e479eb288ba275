package celeryresults

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// markTimeout is how long the backend may take to store that tasks are revoked.
const markTimeout = 5 * time.Second

// endIfRevoked ends a task that its producer has revoked, unless an earlier delivery has committed its work.
func endIfRevoked(_ context.Context, a *stage.Attempt) *stage.Answer {
	if a.Queue.Control == nil || !a.Queue.Control.Revoked(a.Delivery) {
		return nil
	}
	return stage.EndUnlessDone(stage.Cancelled("revoked"))
}

// revoke does what cannot wait for the next delivery of the revoked tasks. It stops the running ones if the producer has asked
// for that, and stores the result of the waiting ones.
func revoke(r drivers.Revocation, q Queue, backend drivers.ResultStore) {
	held := map[string]bool{} // these get their result when they end
	q.CancelIf(func(d *drivers.Delivery) bool {
		selected := r.Selects(d)
		if selected {
			held[taskID(d)] = true
		}
		return selected && r.Terminate
	})
	if backend == nil {
		return
	}
	waiting := slices.DeleteFunc(slices.Clone(r.IDs), func(id string) bool { return held[id] })
	if err := markRevoked(backend, q.Declared.resultPrefix(), waiting); err != nil {
		q.Log.Warn("revoked tasks get their result only when they are due", logkey.Queue, q.Name, logkey.Error, err)
	}
}

func markRevoked(backend drivers.ResultStore, prefix string, ids []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), markTimeout)
	defer cancel()
	for some := range slices.Chunk(ids, 500) {
		results, err := errorResults(some, prefix, revoked, "revoked")
		if err != nil {
			return err
		}
		for i := range results {
			results[i].IfWaiting = true
		}
		if err := backend.StoreResults(ctx, results); err != nil {
			return err
		}
	}
	return nil
}
