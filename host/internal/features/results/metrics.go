package results

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// countTime is the longest time that a scrape waits for the file of results.
const countTime = 3 * time.Second

var unkept = prometheus.NewDesc("guesthand_results_unkept",
	"Results and notes of sends that only this host has, because the store has not taken them.", []string{"broker"}, nil)

type collector struct{ *Results }

func (collector) Describe(ch chan<- *prometheus.Desc) { ch <- unkept }

func (c collector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), countTime)
	defer cancel()
	for broker, s := range c.stores {
		n, err := s.Unkept(ctx)
		if err != nil {
			c.site.Log.Warn("could not count the results that only this host has", logkey.Broker, broker, logkey.Error, err)
			continue
		}
		ch <- prometheus.MustNewConstMetric(unkept, prometheus.GaugeValue, float64(n), broker)
	}
}
