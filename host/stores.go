package host

import (
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// These stores with a bound belong to no feature.
var (
	ledgerStore  = fill.Store{Name: "ledger", Remedy: "under [ledger], raise max, or lower keep or payloads"}
	recordsStore = fill.Store{Name: "records", Remedy: "in the handler's setting record, raise max, or lower share or keep"}
	codeStore    = fill.Store{Name: "compiled", Cache: true}
	mergesStore  = fill.Store{Name: "merges", Remedy: "messages run without being merged until groups expire; use fewer values as keys"}
	limitsStore  = fill.Store{Name: "limits", Remedy: "messages of new groups wait until groups expire; use fewer values as keys"}
	treesStore   = fill.Store{Name: "trees", Remedy: "each host counts send_total by itself until counters expire; raise send_total"}
	marksStore   = fill.Store{Name: "cancellations", Remedy: "cancel works again when marked messages are delivered, or after 30 days"}
)

// ledgerLog returns the logger with which the ledger is opened.
func (h *Host) ledgerLog(c *config.Config) *slog.Logger {
	if c.Ledger.Driver == "none" {
		return h.log
	}
	return h.ops.Stores.Probe(ledgerStore, h.log)
}

// gaugedBucket returns a bucket at a broker. If queues keep their values there, the bucket's fill and its refusals show.
func (h *Host) gaugedBucket(s fill.Store, broker string, o drivers.BucketOptions) cas.ReadBucket {
	b := h.ops.Brokers.Bucket(broker, o)
	if !h.keepsValues(broker) {
		return b
	}
	o.Existing = true
	s.Place, s.Measure = broker, h.ops.Brokers.Bucket(broker, o).Size
	return h.ops.Stores.Add(s).Watch(b)
}

// gaugeMarks shows how many cancelled messages wait for their next delivery at a broker.
func (h *Host) gaugeMarks(broker string) {
	if h.keepsValues(broker) {
		s := marksStore
		s.Place, s.Measure = broker, h.followers[broker].Marks().Size
		h.ops.Boards[broker].Gauge = h.ops.Stores.Add(s)
	}
}

func (h *Host) keepsValues(broker string) bool {
	return h.ops.Peers.Fleets[broker] != nil && !h.Config().Brokers[broker].NeedsStore()
}

// newMerges returns the keys of unique and debounced messages at each broker.
func (h *Host) newMerges(c *config.Config) map[string]*merge.Store {
	stores := map[string]*merge.Store{}
	for name := range c.Brokers {
		stores[name] = merge.New(h.gaugedBucket(mergesStore, name, merge.Bucket))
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
			at[name] = tree.New(h.gaugedBucket(treesStore, name, tree.Bucket))
		}
	}
	return func(queue string) *tree.Counters { return at[c.BucketBroker(queue)] }
}

func (h *Host) mergesOf(queue string) *merge.Store { return h.merges[h.Config().BucketBroker(queue)] }
