package metrics

import "github.com/prometheus/client_golang/prometheus"

// Waits is what only this host knows about the waiting messages of a queue.
type Waits struct {
	PutBack  map[string]int // by reason
	HeldBack bool           // true if the ready messages wait for a pause, a shared limit or a plan
}

// WatchWaits adds the waits of a queue to the metrics. Each scrape calls read.
func WatchWaits(m *Metrics, queue string, read func() Waits) {
	d := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(prometheus.BuildFQName(namespace, "", name), help, labels, prometheus.Labels{"queue": queue})
	}
	m.registry.MustRegister(&waits{read: read,
		putBack:  d("queue_put_back", "Messages that this host has put back and that are not due yet, by reason.", "reason"),
		heldBack: d("queue_held_back", "1 if this host leaves ready messages at the broker for a pause, a shared limit or a plan, else 0."),
	})
}

// waits is a prometheus.Collector.
type waits struct {
	read              func() Waits
	putBack, heldBack *prometheus.Desc
}

func (w *waits) Describe(ch chan<- *prometheus.Desc) {
	ch <- w.putBack
	ch <- w.heldBack
}

func (w *waits) Collect(ch chan<- prometheus.Metric) {
	now := w.read()
	for reason, n := range now.PutBack {
		ch <- prometheus.MustNewConstMetric(w.putBack, prometheus.GaugeValue, float64(n), reason)
	}
	heldBack := 0.0
	if now.HeldBack {
		heldBack = 1
	}
	ch <- prometheus.MustNewConstMetric(w.heldBack, prometheus.GaugeValue, heldBack)
}
