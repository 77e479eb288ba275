package customers

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// Key names a stored value. A key that is not UTF-8 is in KeyBase64, and Key is then empty.
type Key struct {
	Key       string `json:"key"`
	KeyBase64 []byte `json:"key_base64,omitempty"`
}

// Keys is a page of a handler's keys, in no particular order. A key can be on several pages.
type Keys struct {
	Items []Key  `json:"items"`
	Next  string `json:"next,omitempty"`
}

// Value is a stored value. A value that is not UTF-8 is in ValueBase64, and Value is then empty.
type Value struct {
	Key
	Value       string    `json:"value"`
	ValueBase64 []byte    `json:"value_base64,omitempty"`
	Expires     time.Time `json:"expires,omitzero"`
}

func textOrBytes(b []byte) (string, []byte) {
	if utf8.Valid(b) {
		return string(b), nil
	}
	return "", b
}

func keyOf(b []byte) (k Key) {
	k.Key, k.KeyBase64 = textOrBytes(b)
	return k
}

// bucketOf returns the bucket of the job in a request. A handler serves all queues, so a limited caller must name the job.
func (c *Customers) bucketOf(r *api.Request) (feature.Bucket, error) {
	job, queue := r.PathValue("job"), r.URL.Query().Get("queue")
	if by := r.Caller; !by.Names(job) || !by.Owns(job) || (queue != "" && !by.Covers(queue, job)) {
		return nil, by.Outside(fmt.Sprintf("the handler %.100q", job))
	}
	name := c.bucketName(job)
	if name == "" {
		return nil, fmt.Errorf("this host knows no handler %.100q with the setting kv: %w", job, drivers.ErrNotFound)
	}
	brokers := slices.Collect(maps.Keys(c.site.Peers.Fleets))
	if queue != "" {
		if err := c.site.Known(queue); err != nil {
			return nil, err
		}
		brokers = []string{c.site.Config().BucketBroker(queue)}
	}
	if len(brokers) != 1 {
		return nil, fmt.Errorf("without a broker under [store], each queue's broker has its own values; name a queue: %w", drivers.ErrInvalid)
	}
	return c.site.Bucket(brokers[0], drivers.BucketOptions{Name: name, Existing: true}), nil
}

// bucketName returns "" if a job has no bucket.
func (c *Customers) bucketName(job string) string {
	if owner := c.shipper().Owners.Of(job); owner.Exists() {
		return owner.Bucket()
	}
	kv := c.site.Config().Handlers[job].KV
	if p, _ := c.shipper().Plugins.Acquire(job); p != nil { // its sidecar may have the setting
		kv = p.Handler().KV
		p.Release()
	}
	if kv == nil || kv.OfHost(job) {
		return ""
	}
	return kv.BucketName(job)
}

func listValues(c *Customers, r *api.Request) (any, error) {
	q, err := strictQuery(r, "queue", "prefix", "after", "limit")
	if err != nil {
		return nil, err
	}
	maximum, err := api.Limit(q)
	if err != nil {
		return nil, api.WithStatus(http.StatusBadRequest, err)
	}
	bucket, err := c.bucketOf(r)
	if err != nil {
		return nil, err
	}
	page := Keys{Items: []Key{}, Next: q.Get("after")}
	for more := true; more; more = page.Next != "" && len(page.Items) < maximum {
		var keys [][]byte
		keys, page.Next, err = bucket.ListKeys(r.Context(), []byte(q.Get("prefix")), page.Next, maximum-len(page.Items))
		if err != nil && !errors.Is(err, drivers.ErrNotFound) { // a handler that has stored nothing has no bucket
			return nil, err
		}
		for _, key := range keys {
			page.Items = append(page.Items, keyOf(key))
		}
	}
	return page, nil
}

// findValue returns the value that a request names, with its bucket.
func (c *Customers) findValue(r *api.Request) (bucket feature.Bucket, key, value []byte, err error) {
	q, err := strictQuery(r, "queue", "key")
	if err != nil {
		return nil, nil, nil, err
	}
	if key = []byte(q.Get("key")); len(key) == 0 || len(key) > drivers.MaxKey {
		return nil, nil, nil, fmt.Errorf("name a key of 1 to %d bytes: %w", drivers.MaxKey, drivers.ErrInvalid)
	}
	if bucket, err = c.bucketOf(r); err != nil {
		return nil, nil, nil, err
	}
	if value, err = bucket.Get(r.Context(), key); errors.Is(err, drivers.ErrNotFound) {
		err = fmt.Errorf("%s has no value with the key %.100q: %w", r.PathValue("job"), key, drivers.ErrNotFound)
	}
	return bucket, key, value, err
}

func showValue(c *Customers, r *api.Request) (any, error) {
	bucket, key, value, err := c.findValue(r)
	if err != nil {
		return nil, err
	}
	v := Value{Key: keyOf(key)}
	v.Value, v.ValueBase64 = textOrBytes(value)
	left, err := bucket.TimeLeft(r.Context(), key)
	if left > 0 {
		v.Expires = time.Now().Add(left).UTC()
	}
	if errors.Is(err, drivers.ErrUnsupported) {
		err = nil
	}
	return v, err
}

func deleteValue(c *Customers, r *api.Request) (any, error) {
	bucket, key, _, err := c.findValue(r)
	if err != nil {
		return nil, err
	}
	return keyOf(key), bucket.Delete(r.Context(), key)
}
