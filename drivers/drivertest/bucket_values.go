package drivertest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// These cases check what a bucket stores, and under which keys and names.

func bucketAbsent(s *bucketSuite) {
	b := s.bucket()
	s.absent(b, "a")
	s.refused("delete of nothing", b.Delete(s.ctx, []byte("a")), drivers.ErrNotFound)
}

func bucketPutGet(s *bucketSuite) {
	b := s.bucket()
	s.put(b, "a", "one", 0)
	s.put(b, "b", "other", 0)
	s.get(b, "a", "one")
	s.put(b, "a", "two", 0)
	s.get(b, "a", "two")
	s.get(b, "b", "other")
}

func bucketValues(s *bucketSuite) {
	b := s.bucket()
	var all [256]byte
	for i := range all {
		all[i] = byte(i)
	}
	for i, v := range []string{"", "\x00", "\r\n", string(all[:]), strings.Repeat("x", 256<<10)} {
		key := fmt.Sprint(i)
		s.create(b, key, v, 0)
		s.get(b, key, v)
		s.put(b, key, "between", 0)
		s.put(b, key, v, time.Hour)
		s.get(b, key, v)
	}
	if err := b.Put(s.ctx, []byte("nil"), nil, 0); err != nil {
		s.Fatalf("put nil: %v", err)
	}
	s.get(b, "nil", "")
}

func bucketKeys(s *bucketSuite) {
	keys := []string{"a", "A", "a.b", "a..b", ".", "..", ".a", "a.", "*", ">", "a.*", "a.>", " ", "a b", "%41", "=41",
		"$JS.API", "a/b", "a\\b", "a:b", "a_b", "a-b", "{a}", "'; --", "%", "_", "a\x00", "a\x00b", "ä", "\xff\xfe",
		strings.Repeat("k", drivers.MaxKey), strings.Repeat("\xff", drivers.MaxKey), strings.Repeat("k", drivers.MaxKey-1)}
	seen := map[string]bool{}
	for _, k := range keys {
		seen[k] = true
	}
	for i := range 256 {
		if k := string([]byte{byte(i)}); !seen[k] {
			keys = append(keys, k)
		}
	}
	b, other := s.both(drivers.BucketOptions{})
	for _, k := range keys {
		s.create(b, k, "of "+k, 0)
	}
	for _, k := range keys {
		s.get(other, k, "of "+k)
	}
	for i, k := range keys {
		if i%2 == 0 {
			if err := b.Delete(s.ctx, []byte(k)); err != nil {
				s.Fatalf("delete %q: %v", k, err)
			}
		}
	}
	for i, k := range keys {
		if i%2 == 0 {
			s.absent(other, k)
		} else {
			s.get(other, k, "of "+k)
		}
	}
}

func bucketBadKeys(s *bucketSuite) {
	b := s.bucket()
	for _, key := range [][]byte{nil, {}, make([]byte, drivers.MaxKey+1), make([]byte, 100_000)} {
		what := fmt.Sprintf("key of %d bytes: ", len(key))
		_, err := b.Get(s.ctx, key)
		s.refused(what+"get", err, drivers.ErrInvalid)
		s.refused(what+"put", b.Put(s.ctx, key, []byte("v"), 0), drivers.ErrInvalid)
		s.refused(what+"create", b.Create(s.ctx, key, []byte("v"), 0), drivers.ErrInvalid)
		s.refused(what+"delete", b.Delete(s.ctx, key), drivers.ErrInvalid)
	}
}

func bucketCreate(s *bucketSuite) {
	b, other := s.both(drivers.BucketOptions{})
	s.create(b, "a", "first", 0)
	s.refused("second create", other.Create(s.ctx, []byte("a"), []byte("second"), 0), drivers.ErrExists)
	s.get(b, "a", "first")
	if err := other.Delete(s.ctx, []byte("a")); err != nil {
		s.Fatal(err)
	}
	s.create(b, "a", "third", 0)
	s.get(other, "a", "third")
	s.put(other, "b", "put", 0)
	s.refused("create of what was put", b.Create(s.ctx, []byte("b"), nil, 0), drivers.ErrExists)
}

func bucketReplace(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{MaxKeys: 10, MaxBytes: 1 << 20})
	s.refused("replace of nothing", s.replace(a, "a", "", "one", 0), drivers.ErrNotFound)
	s.create(a, "a", "one", 0)
	s.refused("replace of another value", s.replace(b, "a", "zero", "two", 0), drivers.ErrNotFound)
	s.get(a, "a", "one")
	for _, step := range [][2]string{{"one", "two is longer"}, {"two is longer", ""}, {"", "three"}, {"three", "three"}} {
		if err := s.replace(b, "a", step[0], step[1], time.Hour); err != nil {
			s.Fatalf("replace %q by %q: %v", step[0], step[1], err)
		}
		s.get(a, "a", step[1])
	}
	if err := s.replace(a, "a", "three", "last", 300*time.Millisecond); err != nil {
		s.Fatal(err)
	}
	queuetest.Eventually(s, "the new value expires", func() bool {
		_, err := b.Get(s.ctx, []byte("a"))
		return errors.Is(err, drivers.ErrNotFound)
	})
	s.refused("replace of what has expired", s.replace(b, "a", "last", "more", 0), drivers.ErrNotFound)
}

func bucketDelete(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{})
	s.put(a, "a", "v", time.Hour)
	s.put(a, "ab", "w", 0)
	if err := b.Delete(s.ctx, []byte("a")); err != nil {
		s.Fatal(err)
	}
	s.absent(a, "a")
	s.refused("second delete", a.Delete(s.ctx, []byte("a")), drivers.ErrNotFound)
	s.get(a, "ab", "w")
}

// bucketDeleteLeavesNothing: deleted keys must not use up the quota.
func bucketDeleteLeavesNothing(s *bucketSuite) {
	b := s.open(s.kv, drivers.BucketOptions{MaxKeys: 3, MaxBytes: 16 << 10})
	for i := range 50 {
		key := fmt.Sprint("key ", i)
		s.create(b, key, strings.Repeat("v", 1000), 0)
		if err := b.Delete(s.ctx, []byte(key)); err != nil {
			s.Fatalf("delete %q: %v", key, err)
		}
	}
}

func bucketOwnsBytes(s *bucketSuite) {
	b := s.bucket()
	key, value := []byte("key"), []byte("value")
	if err := b.Put(s.ctx, key, value, 0); err != nil {
		s.Fatal(err)
	}
	copy(key, "xxx")
	copy(value, "xxxxx")
	s.get(b, "key", "value")
	got, err := b.Get(s.ctx, []byte("key"))
	if err != nil {
		s.Fatal(err)
	}
	copy(got, "yyyyy")
	s.get(b, "key", "value")
}

func bucketShared(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{})
	again := s.open(s.kv, drivers.BucketOptions{})
	for i := range 20 {
		v := fmt.Sprint(i)
		s.put(a, "a", v, 0)
		s.get(b, "a", v)
		s.get(again, "a", v)
		s.put(b, "b", v, 0)
		s.get(a, "b", v)
	}
}

func bucketApart(s *bucketSuite) {
	long := strings.Repeat("n", 127-len(s.name))
	var names []string
	for _, end := range []string{"", ".x", "_x", "-x", "x", "..x", ".", "dotx", long + "n", long + "m"} {
		names = append(names, s.name+end)
	}
	buckets := make([]drivers.Bucket, len(names))
	for i, name := range names {
		buckets[i] = s.open(s.kv, drivers.BucketOptions{Name: name})
		s.create(buckets[i], "a", name, 0)
		s.create(buckets[i], "x.a", name, 0)
	}
	for i, name := range names {
		s.get(buckets[i], "a", name)
	}
	if err := buckets[0].Delete(s.ctx, []byte("a")); err != nil {
		s.Fatal(err)
	}
	for i, name := range names[1:] {
		s.get(buckets[i+1], "a", name)
	}
}

func bucketNames(s *bucketSuite) {
	for _, name := range []string{".a", "-a", "A", "a b", "a/b", "a*", "ä", strings.Repeat("n", 129)} {
		if _, err := s.kv.OpenBucket(s.ctx, drivers.BucketOptions{Name: name}); !errors.Is(err, drivers.ErrInvalid) {
			s.Errorf("bucket %q: %v, want ErrInvalid", name, err)
		}
	}
}

func bucketContextEnded(s *bucketSuite) {
	b := s.bucket()
	s.put(b, "a", "v", 0)
	ctx, cancel := context.WithCancel(s.ctx)
	cancel()
	_, err := b.Get(ctx, []byte("a"))
	for what, err := range map[string]error{
		"get": err, "put": b.Put(ctx, []byte("a"), nil, 0), "create": b.Create(ctx, []byte("c"), nil, 0),
		"delete": b.Delete(ctx, []byte("a")),
	} {
		if !errors.Is(err, context.Canceled) {
			s.Errorf("%s under an ended context: %v", what, err)
		}
	}
	if _, err := s.kv.OpenBucket(ctx, drivers.BucketOptions{Name: s.name + "-new"}); !errors.Is(err, context.Canceled) {
		s.Errorf("open under an ended context: %v", err)
	}
}
