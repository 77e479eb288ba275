package copying_test

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/memdriver"
)

func TestRecentIsBounded(t *testing.T) {
	r := copying.NewRecent[int](time.Hour)
	const maximum = 10_000
	for i := range 3 * maximum {
		r.Put(fmt.Sprint(i), i)
	}
	kept := 0
	for i := range 3 * maximum {
		if v, ok := r.Get(fmt.Sprint(i)); ok {
			if kept++; v != i {
				t.Fatalf("%d is %d", i, v)
			}
		}
	}
	if _, ok := r.Get(fmt.Sprint(3*maximum - 1)); !ok || kept > maximum || kept < maximum/2 {
		t.Errorf("%d are kept, the newest %t", kept, ok)
	}
	r.Drop(fmt.Sprint(3*maximum - 1))
	if _, ok := r.Get(fmt.Sprint(3*maximum - 1)); ok {
		t.Error("dropped, and still there")
	}
}

func TestPlaces(t *testing.T) {
	d, err := memdriver.Open(t.Context(), memdriver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close(t.Context())
	log := slog.New(slog.DiscardHandler)
	stored := copying.NewPlace(d, "b", log)
	for name, p := range map[string]copying.Place{"stored": stored, "local": copying.NewPlace(nil, "b", log)} {
		if r, ok, err := p.Get(t.Context(), "a"); ok || err != nil {
			t.Errorf("%s: %+v, %t, %v", name, r, ok, err)
		}
		if err := errors.Join(p.Drop(t.Context(), "a"), p.Put(t.Context(), "a", copying.Record{V: 1, N: 7})); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if r, ok, err := p.Get(t.Context(), "a"); !ok || err != nil || r.N != 7 {
			t.Errorf("%s: %+v, %t, %v", name, r, ok, err)
		}
		err := p.Drop(t.Context(), "a")
		if _, ok, _ := p.Get(t.Context(), "a"); ok || err != nil {
			t.Errorf("%s: dropped and there: %t, %v", name, ok, err)
		}
	}
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err != nil {
		t.Fatal(err)
	}
	for value, want := range map[string]error{`{"v":2,"n":1}`: copying.ErrNewer, `{"v":2,"n":"later"}`: copying.ErrNewer, `{"v":1,`: nil} {
		if err := b.Put(t.Context(), []byte("a"), []byte(value), 0); err != nil {
			t.Fatal(err)
		}
		if r, ok, err := stored.Get(t.Context(), "a"); ok || !errors.Is(err, want) || r.N != 0 {
			t.Errorf("%s: %+v, %t, %v", value, r, ok, err)
		}
	}
}
