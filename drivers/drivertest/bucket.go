package drivertest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// RunBuckets is the conformance suite of drivers.KeyValue and drivers.Bucket.
//
// open connects to the broker under test, as another host would, and closes the connection with
// t.Cleanup. All connections must lead to the same broker. If a broker allows only one connection,
// open may return the same one each time. Names of buckets do not repeat, so all cases can share a
// broker. They run in parallel.
func RunBuckets(t *testing.T, open func(t *testing.T) drivers.KeyValue) {
	for _, c := range bucketCases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(newBucketSuite(t, open))
		})
	}
}

// RunBucketRaces runs the cases of RunBuckets in which connections race for a key, one after another. It is for
// clusters, where a write takes time. Two calls of open in a row should lead to different nodes.
func RunBucketRaces(t *testing.T, open func(t *testing.T) drivers.KeyValue) {
	for _, c := range bucketCases {
		if strings.HasPrefix(c.name, "CreateOnce") || c.name == "ReplaceOnce" || c.name == "ListKeysWhileChanging" {
			t.Run(c.name, func(t *testing.T) { c.run(newBucketSuite(t, open)) })
		}
	}
}

// RunBucketsSynctest is RunBuckets in bubbles of package synctest, for drivers without a broker
// outside the process.
func RunBucketsSynctest(t *testing.T, open func(t *testing.T) drivers.KeyValue) {
	for _, c := range bucketCases {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { c.run(newBucketSuite(t, open)) })
		})
	}
}

var bucketCases = []struct {
	name string
	run  func(s *bucketSuite)
}{
	{"Absent", bucketAbsent},
	{"PutGet", bucketPutGet},
	{"Values", bucketValues},
	{"Keys", bucketKeys},
	{"BadKeys", bucketBadKeys},
	{"Create", bucketCreate},
	{"CreateOnce", bucketCreateOnce},
	{"CreateOnceInNew", bucketCreateOnceInNew},
	{"CreateOnceExpired", bucketCreateOnceExpired},
	{"Replace", bucketReplace},
	{"ReplaceOnce", bucketReplaceOnce},
	{"Delete", bucketDelete},
	{"DeleteLeavesNothing", bucketDeleteLeavesNothing},
	{"CallerOwnsBytes", bucketOwnsBytes},
	{"Shared", bucketShared},
	{"Apart", bucketApart},
	{"Names", bucketNames},
	{"TTL", bucketTTL},
	{"TTLReplaced", bucketTTLReplaced},
	{"LongTTL", bucketLongTTL},
	{"MaxKeys", bucketMaxKeys},
	{"MaxBytes", bucketMaxBytes},
	{"ExpiredFreesQuota", bucketExpiredFrees},
	{"FullAtOnce", bucketFullAtOnce},
	{"QuotaRaised", bucketQuotaRaised},
	{"Size", bucketSize},
	{"Shed", bucketShed},
	{"ReadMany", bucketReadMany},
	{"DeleteMany", bucketDeleteMany},
	{"TooLarge", bucketTooLarge},
	{"ContextEnded", bucketContextEnded},
	{"ManyAtOnce", bucketManyAtOnce},
	{"WriteMany", bucketWriteMany},
	{"Clear", bucketClear},
	{"ClearMany", bucketClearMany},
	{"TimeLeft", bucketTimeLeft},
	{"ListKeys", bucketListKeys},
	{"ListKeysGone", bucketListGone},
	{"ListKeysCursors", bucketListCursors},
	{"ListKeysMissing", bucketListMissing},
	{"ListKeysWhileChanging", bucketListWhileChanging},
}

// bucketSuite is the state of one case: a bucket that is opened on two connections.
type bucketSuite struct {
	*testing.T
	kv, other drivers.KeyValue
	ctx       context.Context
	name      string
}

func newBucketSuite(t *testing.T, open func(t *testing.T) drivers.KeyValue) *bucketSuite {
	s := &bucketSuite{T: t, kv: open(t), other: open(t)}
	s.name = fmt.Sprintf("b%d-%x", serial.Add(1), time.Now().UnixNano()&0xffffff)
	var cancel context.CancelFunc
	s.ctx, cancel = context.WithTimeout(t.Context(), time.Duration(queuetest.Size(3, 30))*patience)
	t.Cleanup(cancel)
	return s
}

func (s *bucketSuite) open(kv drivers.KeyValue, o drivers.BucketOptions) drivers.Bucket {
	s.Helper()
	if o.Name == "" {
		o.Name = s.name
	}
	b, err := kv.OpenBucket(s.ctx, o)
	if err != nil {
		s.Fatalf("open bucket %s: %v", o.Name, err)
	}
	return b
}

// both opens the case's bucket on each connection.
func (s *bucketSuite) both(o drivers.BucketOptions) (a, b drivers.Bucket) {
	s.Helper()
	return s.open(s.kv, o), s.open(s.other, o)
}

func (s *bucketSuite) bucket() drivers.Bucket {
	s.Helper()
	return s.open(s.kv, drivers.BucketOptions{})
}

func (s *bucketSuite) put(b drivers.Bucket, key, value string, ttl time.Duration) {
	s.Helper()
	if err := b.Put(s.ctx, []byte(key), []byte(value), ttl); err != nil {
		s.Fatalf("put %q: %v", key, err)
	}
}

func (s *bucketSuite) create(b drivers.Bucket, key, value string, ttl time.Duration) {
	s.Helper()
	if err := b.Create(s.ctx, []byte(key), []byte(value), ttl); err != nil {
		s.Fatalf("create %q: %v", key, err)
	}
}

func (s *bucketSuite) get(b drivers.Bucket, key, want string) {
	s.Helper()
	got, err := b.Get(s.ctx, []byte(key))
	if err != nil || string(got) != want {
		s.Fatalf("get %.40q: %.40q, %v; want %.40q", key, got, err, want)
	}
}

func (s *bucketSuite) absent(b drivers.Bucket, key string) {
	s.Helper()
	if got, err := b.Get(s.ctx, []byte(key)); !errors.Is(err, drivers.ErrNotFound) {
		s.Fatalf("get %q: %.40q, %v; want ErrNotFound", key, got, err)
	}
}

func (s *bucketSuite) refused(what string, err, want error) {
	s.Helper()
	if !errors.Is(err, want) {
		s.Fatalf("%s: %v, want %v", what, err, want)
	}
}

func (s *bucketSuite) replace(b drivers.Bucket, key, old, value string, ttl time.Duration) error {
	return b.(drivers.Replacer).Replace(s.ctx, []byte(key), []byte(old), []byte(value), ttl)
}
