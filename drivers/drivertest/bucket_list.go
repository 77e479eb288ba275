package drivertest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// These cases check drivers.KeyLister, which a driver need not have.

func (s *bucketSuite) lister(b drivers.Bucket) drivers.KeyLister {
	s.Helper()
	l, ok := b.(drivers.KeyLister)
	if !ok {
		s.Skip("the bucket does not implement drivers.KeyLister")
	}
	return l
}

// lists checks that a listing has exactly these keys, and returns the number of its pages.
func (s *bucketSuite) lists(b drivers.Bucket, prefix string, limit int, want ...string) (pages int) {
	s.Helper()
	got := queuetest.ListKeys(s, s.lister(b), prefix, "", limit, func() { pages++ })
	if want = slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
		s.Fatalf("ListKeys(%q) in pages of %d = %d keys %.20q, want %d keys %.20q", prefix, limit, len(got), got, len(want), want)
	}
	return pages
}

func bucketListKeys(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{})
	s.lists(a, "", 0)
	s.put(s.open(s.kv, drivers.BucketOptions{Name: s.name + ".neighbour"}), "a neighbour", "", 0)
	longest := strings.Repeat("\xff", drivers.MaxKey)
	keys := []string{"a", "ab", "abc", "A", "b", "a.b", "a.", "a*", "a>", "a?", "a[b]", `a\`, `a\b`, "a%", "a_", "a b", "a=", "a=2E", "=",
		"\x00", "\x00\x00", "a\x00", "a\x00b", "a\xff", "a\xff\xff", "\xfe", "\xff", "é", longest}
	for _, key := range keys {
		s.put(a, key, "", 0)
	}
	for _, prefix := range append([]string{"", "*", "a[", "a=2", "\xc3", "none"}, keys...) {
		s.lists(b, prefix, 0, slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !strings.HasPrefix(key, prefix) })...)
	}
	for _, limit := range []int{-1, 1, 2, len(keys)} {
		s.lists(b, "", limit, keys...)
	}
	_, _, err := s.lister(b).ListKeys(s.ctx, []byte(longest+"x"), "", 0)
	s.refused("ListKeys with too long a prefix", err, drivers.ErrInvalid)
	ended, cancel := context.WithCancel(s.ctx)
	cancel()
	_, _, err = s.lister(b).ListKeys(ended, nil, "", 0)
	s.refused("ListKeys after the end of its context", err, context.Canceled)
}

// bucketListGone: expired and deleted keys are not listed, even if they had a value when the cursor was made.
func bucketListGone(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{})
	l := s.lister(b)
	keys := numbered("k", 5)
	queuetest.PutKeys(s, a, keys...)
	s.put(a, "stays", "", time.Hour)
	s.put(a, "expires unread", "", 50*time.Millisecond) // a read may remove an expired key, and so hide it from the listing
	s.put(a, "expires", "", 50*time.Millisecond)
	queuetest.Until(s, func() error {
		if _, err := b.Get(s.ctx, []byte("expires")); !errors.Is(err, drivers.ErrNotFound) {
			return errors.Join(errors.New("the value has not expired"), err)
		}
		return nil
	})
	s.lists(b, "", 1, append(keys, "stays")...)
	_, next, err := l.ListKeys(s.ctx, []byte("k"), "", 1)
	for _, key := range keys {
		err = errors.Join(err, a.Delete(s.ctx, []byte(key)))
	}
	if err != nil {
		s.Fatal(err)
	}
	if got := queuetest.ListKeys(s, l, "k", next, 1, nil); len(got) > 0 {
		s.Errorf("the rest of the listing has the deleted keys %q", got)
	}
	s.lists(b, "", 1, "stays")
}

func bucketListCursors(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{})
	keys := numbered("k", 9)
	queuetest.PutKeys(s, a, keys...)
	first, next, err := s.lister(a).ListKeys(s.ctx, []byte("k"), "", 2)
	if err != nil || next == "" {
		s.Fatalf("ListKeys() = cursor %q, %v; want a cursor", next, err)
	}
	for _, limit := range []int{1, 0} { // on the other connection, and twice
		got := queuetest.ListKeys(s, s.lister(b), "k", next, limit, nil)
		for _, key := range first {
			got = append(got, string(key))
		}
		if slices.Sort(got); !slices.Equal(slices.Compact(got), keys) {
			s.Errorf("the first page and the rest in pages of %d have %q, want %q", limit, got, keys)
		}
	}
	for _, cursor := range []string{"nonsense", "0", ".", "\xff", next[1:], next[:len(next)-1]} {
		_, _, err = s.lister(a).ListKeys(s.ctx, []byte("k"), cursor, 0)
		s.refused("ListKeys after "+cursor, err, drivers.ErrInvalid)
	}
	_, _, err = s.lister(a).ListKeys(s.ctx, nil, next, 0)
	s.refused("ListKeys with the cursor of another prefix", err, drivers.ErrInvalid)
	_, _, err = s.lister(s.open(s.kv, drivers.BucketOptions{Name: s.name + ".neighbour"})).ListKeys(s.ctx, []byte("k"), next, 0)
	s.refused("ListKeys with the cursor of another bucket", err, drivers.ErrInvalid)
}

func bucketListMissing(s *bucketSuite) {
	for range 2 { // the first listing has not created the bucket
		b, err := s.kv.OpenBucket(s.ctx, drivers.BucketOptions{Name: s.name, Existing: true})
		if err == nil {
			_, _, err = s.lister(b).ListKeys(s.ctx, nil, "", 0)
		}
		s.refused("ListKeys of a missing bucket", err, drivers.ErrNotFound)
	}
	s.put(s.bucket(), "k", "", 0)
	b := s.open(s.other, drivers.BucketOptions{Existing: true})
	s.lists(b, "", 0, "k")
	s.lists(b, "none", 0)
}

// bucketListWhileChanging: no key is missed while another host rewrites it, and makes the bucket grow and shrink.
func bucketListWhileChanging(s *bucketSuite) {
	a, b := s.both(drivers.BucketOptions{})
	l := s.lister(b)
	stay, leave := numbered("k-stays", 100), numbered("k-leaves", 100)
	queuetest.PutKeys(s, a, slices.Concat(leave, stay)...)
	var writer errgroup.Group
	pages := 0
	got := queuetest.ListKeys(s, l, "k", "", 20, func() {
		if err := writer.Wait(); err != nil {
			s.Fatal(err)
		}
		if pages++; pages == 2 {
			queuetest.PutKeys(s, a, numbered("other", 500)...)
		}
		if pages > 5 {
			return
		}
		writer.Go(func() (err error) { // during the next page
			for i := pages - 1; i < len(stay); i += 5 {
				err = errors.Join(err, a.Put(s.ctx, []byte(stay[i]), []byte("new"), 0), a.Delete(s.ctx, []byte(leave[i])))
			}
			return err
		})
	})
	if err := writer.Wait(); err != nil {
		s.Fatal(err)
	}
	if got = slices.DeleteFunc(got, func(key string) bool { return slices.Contains(leave, key) }); !slices.Equal(got, stay) {
		s.Errorf("the listing has %q, want %q", got, stay)
	}
}

// seeksPrefix: with Caps.SeeksPrefix, other keys add no page to a listing. Without it, a broker must not read them all in one call.
func seeksPrefix(s *suite) {
	kv, ok := s.openDriver("a", Tuning{}).(drivers.KeyValue)
	if !ok {
		if s.caps.SeeksPrefix {
			s.Fatal("Caps.SeeksPrefix, but the driver does not implement drivers.KeyValue")
		}
		s.Skip("the driver does not implement drivers.KeyValue")
	}
	bs := &bucketSuite{T: s.T, ctx: s.Context(), name: s.name}
	b := bs.open(kv, drivers.BucketOptions{})
	if _, ok := b.(drivers.KeyLister); !ok && s.caps.SeeksPrefix {
		s.Fatal("Caps.SeeksPrefix, but the bucket does not implement drivers.KeyLister")
	}
	bs.lister(b)
	many, few := numbered("a", 4*drivers.MaxListed), numbered("b", 10)
	queuetest.PutKeys(s, b, slices.Concat(few[:5], many, numbered("c", drivers.MaxListed), few[5:])...)
	inMemory := s.bubble || !s.caps.Durable // there, only a benchmark can see the cost
	if pages := bs.lists(b, "b", 100, few...); !inMemory && (pages == 1) != s.caps.SeeksPrefix {
		s.Errorf("listing 10 keys among many took %d pages, but Caps.SeeksPrefix is %t", pages, s.caps.SeeksPrefix)
	}
	bs.lists(b, "a", 2*drivers.MaxListed, many...)
}
