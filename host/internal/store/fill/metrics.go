package fill

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/drivers"
)

// measureBudget is the longest time that a scrape waits for the sizes of the stores.
const measureBudget = 3 * time.Second

// Collector returns the metrics of the board's stores.
func (b *Board) Collector() prometheus.Collector {
	d := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"store", "place"}, nil)
	}
	return &collector{board: b,
		ratio:   d("guesthand_store_fill_ratio", "How much of its tightest bound a store uses, from 0 to 1; absent if that is unknown."),
		bytes:   d("guesthand_store_bytes", "Bytes in a store; 0 if it does not count them."),
		entries: d("guesthand_store_entries", "Entries in a store; 0 if it does not count them."),
		dropped: d("guesthand_store_dropped_total", "Entries that this host saw dropped before their time, to make room."),
		refused: d("guesthand_store_refused_total", "Writes of this host that a full store has refused."),
		losing:  d("guesthand_store_losing", "1 if a store has dropped or refused entries in the last ten minutes, else 0. Always 0 for a cache."),
	}
}

type collector struct {
	board                                           *Board
	ratio, bytes, entries, dropped, refused, losing *prometheus.Desc
}

func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.ratio, c.bytes, c.entries, c.dropped, c.refused, c.losing} {
		ch <- d
	}
}

func (c *collector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), measureBudget)
	defer cancel()
	var measuring sync.WaitGroup
	for _, r := range c.board.read() {
		measuring.Go(func() { c.collect(ctx, r, ch) })
	}
	measuring.Wait()
}

func (c *collector) collect(ctx context.Context, r reading, ch chan<- prometheus.Metric) {
	put := func(d *prometheus.Desc, kind prometheus.ValueType, v float64) {
		ch <- prometheus.MustNewConstMetric(d, kind, v, r.Name, r.Place)
	}
	losing := 0.0
	if r.losing() {
		losing = 1
	}
	put(c.dropped, prometheus.CounterValue, float64(r.dropped.total))
	put(c.refused, prometheus.CounterValue, float64(r.refused.total))
	put(c.losing, prometheus.GaugeValue, losing)
	size, err := r.Measure(ctx)
	unmade := errors.Is(err, drivers.ErrNotFound)
	if err != nil && !unmade { // guesthand_queue_up shows a broker that does not answer
		return
	}
	put(c.bytes, prometheus.GaugeValue, float64(size.Bytes))
	put(c.entries, prometheus.GaugeValue, float64(size.Keys))
	if unmade || size.MaxBytes > 0 || size.MaxKeys > 0 {
		put(c.ratio, prometheus.GaugeValue, max(share(size.Bytes, size.MaxBytes), share(int64(size.Keys), int64(size.MaxKeys))))
	}
}

func share(used, bound int64) float64 {
	if bound <= 0 {
		return 0
	}
	return min(1, float64(used)/float64(bound))
}
