package tree_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

func newStore(t *testing.T, maxBytes int64) tree.Store {
	d, err := memdriver.Open(t.Context(), memdriver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close(context.Background()) })
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: tree.Bucket.Name, MaxBytes: maxBytes})
	if err != nil {
		t.Fatal(err)
	}
	return b.(tree.Store)
}

var root = tree.Place{Mark: tree.Name("root")}

// draws lets each host try to draw one message so many times, and returns how many fitted.
func draws(t *testing.T, p tree.Place, times int, hosts ...*tree.Counters) (fitted, failures int64) {
	var n, failed atomic.Int64
	var all sync.WaitGroup
	for i, c := range hosts {
		all.Go(func() {
			for k := range times {
				room, err := c.Draw(t.Context(), p, fmt.Sprint(p.Mark, i, "/", k), 1)
				n.Add(int64(min(room, 1)))
				if err != nil {
					failed.Add(1)
				}
			}
		})
	}
	all.Wait()
	return n.Load(), failed.Load()
}

func TestHostsShareACounter(t *testing.T) {
	s := newStore(t, 0)
	if got, failures := draws(t, root.Within(100).After(10), 50, tree.New(s), tree.New(s), tree.New(s)); got != 90 || failures > 0 {
		t.Errorf("three hosts drew %d with %d failures, want 90 and none", got, failures)
	}
}

func TestHostCountsWithoutAStore(t *testing.T) {
	if got, failures := draws(t, root.Within(20), 50, tree.New(nil)); got != 20 || failures > 0 {
		t.Errorf("without a store, it drew %d with %d failures, want 20 and none", got, failures)
	}
	if got, failures := draws(t, root.Within(20), 50, tree.New(newStore(t, 120))); got != 20 || failures == 0 {
		t.Errorf("with a store that fills, it drew %d with %d failures, want 20 and some", got, failures)
	}
}

func TestRepeatedRunDrawsOnce(t *testing.T) {
	s, p := newStore(t, 0), root.Within(10)
	for _, tt := range []struct {
		run  string
		n    int
		fits bool
	}{{"a", 6, true}, {"a", 6, true}, {"b", 5, false}, {"c", 4, true}, {"d", 1, false}} {
		if room, err := tree.New(s).Draw(t.Context(), p, tt.run, tt.n); (room >= tt.n) != tt.fits || err != nil {
			t.Errorf("Draw(%s, %d) = %d, %v; want it to fit: %t", tt.run, tt.n, room, err, tt.fits)
		}
	}
}

// A handler with a small bound has it for each of its messages, and all of them stay within the bound of their tree.
func TestBoundWithinABound(t *testing.T) {
	c, outer := tree.New(newStore(t, 0)), root.Within(25)
	for i, want := range []int64{10, 10, 5} {
		if got, _ := draws(t, outer.Heir(fmt.Sprint(i)).Within(10), 12, c); got != want {
			t.Errorf("message %d drew %d, want %d", i, got, want)
		}
	}
}

func TestFormat(t *testing.T) {
	const counter, text = "00000000000000000001", "0123456789abcdef0123 00000000000000000001:9"
	p, follows := tree.PlaceOf(drivers.Header{abi.HeaderParent: {"1"}, tree.Header: {text}})
	if !follows || p.String() != text {
		t.Fatalf("PlaceOf() = %s, %t; want %s", p, follows, text)
	}
	s := newStore(t, 0)
	if err := s.Create(t.Context(), []byte(counter), []byte(`{"drawn":7,"runs":["a"]}`), 0); err != nil {
		t.Fatal(err)
	}
	if room, err := tree.New(s).Draw(t.Context(), p, "b", 3); room != 2 || err != nil {
		t.Errorf("Draw() = %d, %v; want room for 2", room, err)
	}
	for _, h := range []drivers.Header{
		{tree.Header: {text}}, // a producer's own
		{abi.HeaderParent: {"1"}, tree.Header: {"oak"}},
		{abi.HeaderParent: {"1"}, tree.Header: {"0123456789abcdef0123 00000000000000000001:-1"}},
	} {
		if p, follows := tree.PlaceOf(h); follows {
			t.Errorf("PlaceOf(%v) = %s, want no place", h, p)
		}
	}
}
