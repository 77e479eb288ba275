package host

import (
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill"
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
	return h.stores.Probe(ledgerStore, h.log)
}

// gaugedBucket returns a bucket at a broker. If queues keep their values there, the bucket's fill and its refusals show.
func (h *Host) gaugedBucket(s fill.Store, broker string, o drivers.BucketOptions) cas.ReadBucket {
	b := h.brokers.bucket(broker, o)
	if !h.keepsValues(broker) {
		return b
	}
	o.Existing = true
	s.Place, s.Measure = broker, h.brokers.bucket(broker, o).Size
	return h.stores.Add(s).Watch(b)
}

// gaugeMarks shows how many cancelled messages wait for their next delivery at a broker.
func (h *Host) gaugeMarks(broker string) {
	if h.keepsValues(broker) {
		s := marksStore
		s.Place, s.Measure = broker, h.followers[broker].Marks().Size
		h.markGauges[broker] = h.stores.Add(s)
	}
}

func (h *Host) keepsValues(broker string) bool {
	return h.peers.Fleets[broker] != nil && !h.Config().Brokers[broker].NeedsStore()
}
