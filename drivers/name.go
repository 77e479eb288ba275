package drivers

import (
	"fmt"
	"regexp"
	"sync"
)

var (
	queueName  = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,47}$`) })
	bucketName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,127}$`) })
)

// CheckQueueName returns an error unless name can be a queue's name: [a-z0-9][a-z0-9_-]*, at most 48 bytes.
func CheckQueueName(name string) error {
	if !queueName().MatchString(name) {
		return fmt.Errorf("queue name %q: use up to 48 of a-z, 0-9, _ and -, starting with a letter or digit", name)
	}
	return nil
}

// CheckBucketName returns an error unless name can be a bucket's name, as [BucketOptions] describes it. The
// error wraps ErrInvalid.
func CheckBucketName(name string) error {
	if !bucketName().MatchString(name) {
		return fmt.Errorf("bucket name %q: use up to 128 of a-z, 0-9, ., _ and -, starting with a letter or digit: %w",
			name, ErrInvalid)
	}
	return nil
}

// CheckKey returns an error that wraps ErrInvalid if a bucket cannot have the key: it is empty or over MaxKey.
func CheckKey(key []byte) error {
	if len(key) == 0 || len(key) > MaxKey {
		return fmt.Errorf("key of %d bytes: use 1 to %d: %w", len(key), MaxKey, ErrInvalid)
	}
	return nil
}
