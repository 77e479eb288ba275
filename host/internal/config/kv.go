package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// KV is a handler's kv table: how much it may store.
type KV struct {
	MaxKeys  int
	MaxBytes int64  // of keys and values
	Bucket   string // the bucket's name on the broker; "": like the job
}

// maxBucketName is the longest name that every broker accepts.
const maxBucketName = 128

// hostBucket matches the reserved bucket names. Hosts keep their own data under guesthand.NAME. Drivers keep the counts of
// messages under DRIVER-tally.HEX, where HEX is a queue's digest or id.
var hostBucket = lazy.Regexp(`^guesthand\.|^[a-z]+-tally\.[0-9a-f]{24,32}$`)

// OfHost reports whether the job's bucket has a name that is reserved for the hosts' own data.
func (k KV) OfHost(job string) bool { return hostBucket.MatchString(k.BucketName(job)) }

const reservedBucket = "bucket %s is reserved, because hosts keep their own data under such names; " +
	`set another one in config.toml, as in kv = { bucket = "NAME" } under [handlers.%q]`

var bucketName = lazy.Regexp(`^[a-z0-9][a-z0-9._-]{0,127}$`)

// BucketName returns the name of the job's bucket on the broker. It replaces the end of long names with a hash.
func (k KV) BucketName(job string) string {
	if k.Bucket != "" {
		return k.Bucket
	}
	if len(job) <= maxBucketName {
		return job
	}
	sum := sha256.Sum256([]byte(job))
	tail := hex.EncodeToString(sum[:16])
	return job[:maxBucketName-1-len(tail)] + "-" + tail
}

// keyValue reads kv = { ... }. kv = {} grants access with the defaults.
func keyValue(p **KV) Setter {
	return func(n Node) {
		k := KV{MaxKeys: 10000, MaxBytes: 16 << 20}
		n.Table(Fields{
			"max_keys":  Integer(&k.MaxKeys, 1, maxCount),
			"max_bytes": Size(&k.MaxBytes, 1, 1<<40),
			"bucket": Parsed(&k.Bucket, "resize-staging", Must(bucketName.MatchString,
				"is not a bucket name; use 1 to 128 of a-z, 0-9, dot, _ and -, and start with a letter or digit")),
		})
		*p = &k
	}
}

// checkBuckets refuses a bucket that two handlers would share, or that belongs to the hosts.
func (c *Config) checkBuckets(root Node) {
	owner := map[string]string{}
	for _, job := range slices.Sorted(maps.Keys(c.Handlers)) {
		h := c.Handlers[job]
		if h.KV == nil {
			continue
		}
		name, n := h.KV.BucketName(job), root.Key("handlers", job, "kv")
		if h.KV.OfHost(job) {
			n.Fail(reservedBucket, name, job)
		}
		if other, taken := owner[name]; taken {
			n.Fail("bucket %s already belongs to [handlers.%s], and handlers cannot share one; set another bucket",
				name, other)
		}
		owner[name] = job
		c.warnOfBuckets(n, job)
	}
}

// warnOfBuckets warns of queues on which the handler could not store values.
func (c *Config) warnOfBuckets(n Node, job string) {
	if c.Store.Broker != "" {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		q := c.Queues[name]
		if b, ok := c.Brokers[q.Broker]; ok && b.Driver != "" && b.NeedsStore() && q.mayRun(job) {
			n.Warn("kv does not work for messages of queue %s, because broker %s (%s) cannot store values; "+
				"name one that can under [store]", name, b.Name, b.Driver)
		}
	}
}

// sidecarBucket returns what is wrong with the kv table of a sidecar, or "".
func (c *Config) sidecarBucket(s *Sidecar) string {
	k := s.handler.KV
	switch {
	case k == nil:
		return ""
	case k.Bucket != "":
		return "bucket can only be set in config.toml, under [handlers." + s.Job + "]"
	case k.OfHost(s.Job):
		return fmt.Sprintf(reservedBucket, k.BucketName(s.Job), s.Job)
	}
	for job, h := range c.Handlers {
		if h.KV != nil && job != s.Job && h.KV.BucketName(job) == k.BucketName(s.Job) {
			return "its bucket already belongs to [handlers." + job + "] in config.toml"
		}
	}
	return ""
}

// BucketBroker returns the broker that stores the values of handlers for messages of a queue: that of [store],
// else the queue's own.
func (c *Config) BucketBroker(queue string) string {
	if c.Store.Broker != "" {
		return c.Store.Broker
	}
	return c.Queues[queue].Broker
}
