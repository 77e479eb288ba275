package host

import (
	"net/url"
	"path/filepath"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/logkey"
)

// limitsBucket is the name of the bucket in which hosts keep limits together.
const limitsBucket = "guesthand.limits"

// openLimits makes this host's part in the limits that hosts keep together through each broker. They do not use the broker
// before a message has such a limit.
func (h *Host) openLimits(c *config.Config) {
	leases := map[string]time.Duration{}
	for name, q := range c.Queues {
		broker := c.BucketBroker(name)
		leases[broker] = max(leases[broker], q.Lease)
	}
	for broker, lease := range leases {
		shared, log := limit.Alone(), h.log.With(logkey.Broker, broker)
		switch b := c.Brokers[broker]; {
		case b.Alone() && b.Dir() != "": // a bucket would cost each start a write, and stop the queue when the broker is full
			shared = limit.AloneWithFile(filepath.Join(c.Data, "rates-"+url.PathEscape(broker)+".json"), log)
		case b.Kind.Values && !b.Alone():
			key := bucketKey{broker, drivers.BucketOptions{Name: limitsBucket, MaxKeys: 2_000_000, MaxBytes: 512 << 20}}
			shared = &bucket{brokers: h.brokers, key: key, opening: make(chan struct{}, 1)}
		}
		h.limits[broker] = limit.New(limit.Options{Bucket: shared, Host: h.name, Lease: lease, Logger: log})
	}
}

// limitsOf returns this host's part in the limits of a queue's messages.
func (h *Host) limitsOf(queue string) *limit.Limiter { return h.limits[h.Config().BucketBroker(queue)] }
