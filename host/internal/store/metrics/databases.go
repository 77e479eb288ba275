package metrics

import "github.com/prometheus/client_golang/prometheus"

// DatabaseState is the state of a host's pool for one database.
type DatabaseState struct {
	Database string
	// Size is the most connections. Runs have InUse of them, and Idle ones are open and free.
	Size, InUse, Idle int
	Waiting           int  // messages and runs without a connection
	Healthy           bool // the host knows no problem with it
}

// WatchDatabases adds the states of the databases to the metrics. Each scrape calls states.
func (m *Metrics) WatchDatabases(states func() []DatabaseState) {
	d := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(prometheus.BuildFQName(namespace, "", name), help, append(labels, "database"), nil)
	}
	m.registry.MustRegister(&databases{states: states,
		size:        d("database_pool_size", "The most connections that this host opens for handlers."),
		connections: d("database_connections", "Open connections, by state: in_use or idle.", "state"),
		waiting:     d("database_waiting", "Messages and runs in this host that wait for a connection."),
		healthy:     d("database_healthy", "1 if this host knows no problem with the database, else 0."),
	})
}

// databases is a prometheus.Collector.
type databases struct {
	states                              func() []DatabaseState
	size, connections, waiting, healthy *prometheus.Desc
}

func (d *databases) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{d.size, d.connections, d.waiting, d.healthy} {
		ch <- desc
	}
}

func (d *databases) Collect(ch chan<- prometheus.Metric) {
	for _, s := range d.states() {
		gauge := func(desc *prometheus.Desc, n int, labels ...string) {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(n), append(labels, s.Database)...)
		}
		healthy := 0
		if s.Healthy {
			healthy = 1
		}
		gauge(d.size, s.Size)
		gauge(d.connections, s.InUse, "in_use")
		gauge(d.connections, s.Idle, "idle")
		gauge(d.waiting, s.Waiting)
		gauge(d.healthy, healthy)
	}
}
