package host

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// ledgerOptions returns the options of the ledger that only a running host has.
func (h *Host) ledgerOptions(c *config.Config) *ledger.HostOptions {
	o := &ledger.HostOptions{HasPlans: func() bool { return len(h.Config().Plans) > 0 }, MaxWaiting: ledgerRoom(h.memory)}
	if c.Ledger.Driver != "none" {
		o.Probe = h.ops.Stores.Probe(fill.Store{Name: "ledger"})
	}
	return o
}

// gaugedBucket returns a bucket at a broker. If queues keep their values there, the bucket's fill and its refusals show.
func (h *Host) gaugedBucket(store, broker string, o drivers.BucketOptions) cas.ReadBucket {
	b := h.ops.Brokers.Bucket(broker, o)
	if !h.keepsValues(broker) {
		return b
	}
	o.Existing = true
	return h.ops.Stores.Add(fill.Store{Name: store, Place: broker, Measure: h.ops.Brokers.Bucket(broker, o).Size}).Watch(b)
}

// gaugeBoard shows how many pauses and cancellations hold for all hosts at a broker.
func (h *Host) gaugeBoard(broker string) {
	if !h.keepsValues(broker) {
		return
	}
	board := h.ops.Boards[broker]
	board.Gauge = h.ops.Stores.Add(fill.Store{Name: "cancellations", Place: broker, Measure: h.followers[broker].Marks().Size})
	h.ops.Stores.Add(fill.Store{Name: "pauses", Place: broker, Measure: func(context.Context) (drivers.BucketSize, error) {
		pauses, err := h.ops.Pauses()
		if err != nil {
			return drivers.BucketSize{}, err
		}
		return pauses.Size(broker), nil
	}})
}

func (h *Host) keepsValues(broker string) bool {
	return h.ops.Peers.Fleets[broker] != nil && !h.Config().Brokers[broker].NeedsStore()
}

// newMerges returns the keys of unique and debounced messages at each broker.
func (h *Host) newMerges(c *config.Config) map[string]*merge.Store {
	stores := map[string]*merge.Store{}
	for name := range c.Brokers {
		stores[name] = merge.New(h.gaugedBucket("merges", name, merge.Bucket))
	}
	return stores
}

// newCounters returns where the follow-up messages of each queue are counted.
func (h *Host) newCounters(c *config.Config) func(queue string) *tree.Counters {
	at := map[string]*tree.Counters{}
	for name, b := range c.Brokers {
		if b.NeedsStore() {
			at[name] = tree.New(nil)
		} else {
			at[name] = tree.New(h.gaugedBucket("trees", name, tree.Bucket))
		}
	}
	return func(queue string) *tree.Counters { return at[c.BucketBroker(queue)] }
}

func (h *Host) mergesOf(queue string) *merge.Store { return h.merges[h.Config().BucketBroker(queue)] }
