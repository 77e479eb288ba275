package drivers

import (
	"context"
	"time"
)

// BucketWrite is a Bucket.Put, or with Delete a Bucket.Delete.
type BucketWrite struct {
	Key, Value []byte
	TTL        time.Duration
	Delete     bool
}

// BulkWriter is implemented by buckets that make many writes together much faster than concurrent calls do.
type BulkWriter interface {
	// WriteMany makes the writes in their order, and returns an error for each, like Put. It is not an error to delete a key
	// that has no value.
	WriteMany(ctx context.Context, writes []BucketWrite) []error
}

// Clearer is implemented by buckets that can delete all their values.
type Clearer interface {
	// Clear deletes all values, and frees their share of the quota. The bucket stays usable, also for other hosts that have it
	// open. A value that is written meanwhile may stay. After an error, some values may be left.
	Clear(ctx context.Context) error
}

// Within limits an Expendable bucket to an eighth of brokerBytes, the broker's capacity. 0 means that the broker has no limit.
func (o BucketOptions) Within(brokerBytes int64) BucketOptions {
	const share, keyCost = 8, 512
	if most := brokerBytes / share; o.Expendable && most > 0 && (o.MaxBytes == 0 || most < o.MaxBytes) {
		o.MaxBytes, o.MaxKeys = most, int(max(1, most/keyCost))
	}
	return o
}
