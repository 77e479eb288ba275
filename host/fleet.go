package host

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/ledger"
)

// newFleets returns the fleet of each broker at which queues keep values. o is the same for all, without buckets.
// changed gets the shared state of each.
func newFleets(c *config.Config, b *Brokers, o fleet.Options, changed func(broker string, s shared) error) map[string]*fleet.Fleet {
	all := map[string]*fleet.Fleet{}
	for name := range c.Queues {
		broker := c.BucketBroker(name)
		if all[broker] != nil {
			continue
		}
		open := func(existing bool) *bucket {
			key := bucketKey{broker, drivers.BucketOptions{Name: fleet.Bucket, Existing: existing}}
			return &bucket{brokers: b, key: key, opening: make(chan struct{}, 1)}
		}
		o.Bucket, o.Existing = open(false), nil
		if c.Brokers[broker].Alone() {
			o.Existing = open(true)
		}
		o.Changed = func(state json.RawMessage) error {
			s, err := decodeShared(state)
			if err != nil {
				return fmt.Errorf("broker %s: %w", broker, err)
			}
			return changed(broker, s)
		}
		all[broker] = fleet.New(o)
	}
	return all
}

// question is what hosts ask each other. One of the first fields is set.
type question struct {
	Report  bool           `json:"report,omitempty"`
	Runs    *ledger.Filter `json:"runs,omitempty"`
	Waiting *ledger.Filter `json:"waiting,omitempty"`
	// Last asks for the last run of each message with these ids, without results that are larger than MaxResult.
	// If Queue is set, only runs in that queue count.
	Last      []string `json:"last,omitempty"`
	Queue     string   `json:"queue,omitempty"`
	MaxResult int      `json:"max_result,omitempty"`
	// Problems asks for a report that also has the host's problems and batches.
	Problems  bool                  `json:"problems,omitempty"`
	History   *ledger.HistoryFilter `json:"history,omitempty"`
	Calls     *ledger.Filter        `json:"calls,omitempty"`
	Batches   bool                  `json:"batches,omitempty"`
	StopBatch string                `json:"stop_batch,omitempty"`
	// Replayed asks how replayed messages ended. It says how many ends of each replayLog the asking host has read.
	Replayed map[string]int `json:"replayed,omitzero"`
	// Origins are for the ledgers of the other hosts.
	Origins []ledger.Origin `json:"origins,omitempty"`
	// Now is the time of the asking host.
	Now time.Time `json:"now"`
}

// answer answers another host.
func (h *Host) answer(ctx context.Context, text json.RawMessage) (any, error) {
	var q question
	if err := json.Unmarshal(text, &q); err != nil {
		return nil, err
	}
	switch {
	case q.Problems:
		return h.fullReport(ctx), nil
	case q.History != nil:
		own, err := h.history(ctx, *q.History)
		return []History{own}, err
	case q.Calls != nil:
		return h.calls(ctx, *q.Calls, h.worker.Holds(q.Calls.Queue, q.Calls.ID))
	case q.Batches:
		return h.batches.list(), nil
	case q.StopBatch != "":
		return []bool{h.batches.stop(q.StopBatch)}, nil
	case q.Replayed != nil:
		return []replayNews{h.replayed.after(q.Replayed)}, nil
	case q.Origins != nil:
		h.keepOrigins(q.Origins)
		return []any{}, nil
	case q.Report:
		return h.report(), nil
	case q.Runs != nil, q.Waiting != nil, q.Last != nil:
		return h.answerView(ctx, q)
	}
	return nil, fmt.Errorf("this version does not know the question %s", text)
}

// ask asks all other hosts. An error is a broker whose hosts could not be asked.
func (o *Operations) ask(ctx context.Context, q question) (answers []fleet.Answer, errs []error) {
	var asking sync.WaitGroup
	var mu sync.Mutex
	q.Now = time.Now()
	for broker, f := range o.fleets {
		if b := o.config().Brokers[broker]; b.Alone() || b.NeedsStore() {
			continue
		}
		asking.Go(func() {
			some, err := f.Ask(ctx, q)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs, fmt.Errorf("the hosts at broker %s: %w", broker, err))
			}
			answers = append(answers, some...)
		})
	}
	asking.Wait()
	// With several brokers, a host may have answered at each of them.
	byID := map[string]fleet.Answer{}
	for _, a := range answers {
		if old, twice := byID[a.ID]; !twice || old.Value == nil {
			byID[a.ID] = a
		}
	}
	return slices.Collect(maps.Values(byID)), errs
}
