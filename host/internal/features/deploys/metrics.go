package deploys

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// maxCanarySeries bounds the metric, because customers choose the names of their jobs.
const maxCanarySeries = 100

var canaryDesc = prometheus.NewDesc("guesthand_canary", "1 for each handler of which a canary is running, for at most 100 handlers.",
	[]string{"handler"}, nil)

// canaryMetric implements prometheus.Collector.
type canaryMetric struct{ shipper *shipping.Shipper }

func (canaryMetric) Describe(ch chan<- *prometheus.Desc) { ch <- canaryDesc }

func (m canaryMetric) Collect(ch chan<- prometheus.Metric) {
	jobs := m.shipper.WithCanaries()
	for _, job := range jobs[:min(len(jobs), maxCanarySeries)] {
		ch <- prometheus.MustNewConstMetric(canaryDesc, prometheus.GaugeValue, 1, job)
	}
}
