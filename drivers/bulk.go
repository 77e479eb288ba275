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
	// that has no value. All errors are ErrUnsupported if this bucket takes only single writes.
	WriteMany(ctx context.Context, writes []BucketWrite) []error
}

// BulkReader is implemented by buckets that read many values together much faster than concurrent calls do.
type BulkReader interface {
	// ReadMany returns a value for each key, which is nil only if the key has none. The values must fit into memory together.
	ReadMany(ctx context.Context, keys [][]byte) ([][]byte, error)
}

// Clearer is implemented by buckets that can delete all their values.
type Clearer interface {
	// Clear deletes all values, and what else the broker has for the bucket. The bucket stays usable, also for other hosts that
	// have it open. A write that is made meanwhile may stay, or fail. After an error, some values may be left.
	Clear(ctx context.Context) error
}

// Shedder is implemented by buckets that delete their oldest values much faster than calls of Delete do.
type Shedder interface {
	// Shed deletes the values that were written first, until about bytes are free, and returns their number. It may free a few
	// percent of the bucket more. It returns 0 only for an empty bucket. The error is ErrUnsupported if this bucket cannot shed.
	Shed(ctx context.Context, bytes int64) (deleted int, err error)
}

// KeyLister is implemented by buckets that can list their keys. Caps.SeeksPrefix says what that costs.
type KeyLister interface {
	// ListKeys returns one page of the keys that begin with prefix. The caller owns the bytes. A prefix is any 0 to MaxKey
	// bytes, and none of them has a special meaning; a longer prefix is ErrInvalid. A page has at most limit keys. A limit
	// below 1 or above MaxListed means MaxListed.
	//
	// A listing begins with after = "", passes each next as after, and ends when next is "". A broker reads only a bounded
	// part of the bucket for one call, so a page can be short or empty although more pages follow.
	//
	// A key that has a value during the whole listing is never missed, whatever is written or deleted meanwhile. A key that
	// gets or loses its value meanwhile may be listed or not. Each key of a page had a value at some moment of that call, so
	// keys that were deleted or have expired before the call are not listed.
	//
	// Keys come in no particular order, and may repeat. A key may be listed again after each write to it. So a caller that
	// rewrites listed keys must rewrite each only once, or the listing may never end. The same can happen while others write
	// faster than the caller lists, so ctx should have a deadline.
	//
	// A cursor is opaque ASCII text, and can have many KiB. It holds nothing at the broker and does not expire. It can be used
	// again, with another limit, and on any connection to the same broker. The cursor of another bucket, prefix or kind of
	// broker is ErrInvalid, like any other text.
	//
	// With BucketOptions.Existing, the error for a missing bucket is ErrNotFound, as for Get. On the first page, a driver may
	// take a bucket without values for a missing one.
	ListKeys(ctx context.Context, prefix []byte, after string, limit int) (keys [][]byte, next string, err error)
}

// Expirer is implemented by buckets that know when a value expires. With it, a caller can replace a value and keep its ttl.
type Expirer interface {
	// TimeLeft returns the time until a value expires. It returns 0 only for a value that never expires. The error is
	// ErrNotFound if the key has no value.
	TimeLeft(ctx context.Context, key []byte) (time.Duration, error)
}

// Sizer is implemented by buckets that know how full they are.
type Sizer interface {
	// Size costs the same for any number of keys. With BucketOptions.Existing, the error for a missing bucket is ErrNotFound, or
	// the size is that of an empty one.
	Size(ctx context.Context) (BucketSize, error)
}

// BucketSize counts the contents of a bucket as its quota does. Values whose ttl is over may still be counted.
type BucketSize struct {
	Keys  int
	Bytes int64
	// MaxKeys and MaxBytes are the quota in force, which BucketOptions.Expendable may have lowered; 0 means no limit.
	MaxKeys  int
	MaxBytes int64
}

// Within limits an Expendable bucket to an eighth of brokerBytes, the broker's capacity. 0 means that the broker has no limit.
func (o BucketOptions) Within(brokerBytes int64) BucketOptions {
	const share, keyCost = 8, 512
	if maximum := brokerBytes / share; o.Expendable && maximum > 0 && (o.MaxBytes == 0 || maximum < o.MaxBytes) {
		o.MaxBytes, o.MaxKeys = maximum, int(max(1, maximum/keyCost))
	}
	return o
}
