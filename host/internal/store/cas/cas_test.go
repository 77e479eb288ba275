package cas_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

var errLost = errors.New("the answer was lost")

// bucket notes its requests, and gives each the same answer.
type bucket struct {
	answer   error
	requests []string
}

func (b *bucket) Create(_ context.Context, key, value []byte, ttl time.Duration) error {
	b.requests = append(b.requests, fmt.Sprintf("create %s %q %s", key, value, ttl))
	return b.answer
}

func (b *bucket) Replace(_ context.Context, key, old, value []byte, ttl time.Duration) error {
	b.requests = append(b.requests, fmt.Sprintf("replace %s %q %q %s", key, old, value, ttl))
	return b.answer
}

func TestSwap(t *testing.T) {
	for _, tc := range []struct {
		old          []byte
		answer, want error
		request      string
	}{
		{nil, nil, nil, `create k "new" 1s`},
		{nil, fmt.Errorf("wrapped: %w", drivers.ErrExists), cas.ErrConflict, `create k "new" 1s`},
		{nil, drivers.ErrQuota, drivers.ErrQuota, `create k "new" 1s`},
		{[]byte{}, nil, nil, `replace k "" "new" 1s`},
		{[]byte("old"), drivers.ErrNotFound, cas.ErrConflict, `replace k "old" "new" 1s`},
		{[]byte("old"), errLost, errLost, `replace k "old" "new" 1s`},
	} {
		b := &bucket{answer: tc.answer}
		err := cas.Swap(t.Context(), b, []byte("k"), tc.old, []byte("new"), time.Second)
		if !errors.Is(err, tc.want) || !slices.Equal(b.requests, []string{tc.request}) {
			t.Errorf("Swap(old %#v) with the answer %v = %v after %q, want %v after %q",
				tc.old, tc.answer, err, b.requests, tc.want, tc.request)
		}
	}
}

func TestRetry(t *testing.T) {
	conflict := cas.ErrConflict
	for name, tc := range map[string]struct {
		results []error
		want    error
		waits   []int
	}{
		"no conflict":        {[]error{nil}, nil, nil},
		"two conflicts":      {[]error{conflict, conflict, nil}, nil, []int{1, 2}},
		"a lost answer":      {[]error{conflict, errLost}, errLost, []int{1}},
		"a missing key":      {[]error{drivers.ErrNotFound}, drivers.ErrNotFound, nil},
		"the backoff ending": {[]error{conflict, conflict, conflict}, context.Canceled, []int{1, 2, 3}},
	} {
		var waits []int
		backoff := func(conflicts int) error {
			waits = append(waits, conflicts)
			if conflicts == 3 {
				return context.Canceled
			}
			return cas.Immediately(conflicts)
		}
		attempts := 0
		err := cas.Retry(backoff, func() error {
			attempts++
			return tc.results[attempts-1]
		})
		if !errors.Is(err, tc.want) || attempts != len(tc.results) || !slices.Equal(waits, tc.waits) {
			t.Errorf("Retry() with %s = %v after %d attempts and the waits %v, want %v, %d and %v",
				name, err, attempts, waits, tc.want, len(tc.results), tc.waits)
		}
	}
}

func TestSwapJSON(t *testing.T) {
	b := &bucket{}
	err := cas.SwapJSON(t.Context(), b, []byte("k"), []byte("old"), []int{1}, time.Second)
	if want := []string{`replace k "old" "[1]" 1s`}; err != nil || !slices.Equal(b.requests, want) {
		t.Errorf("SwapJSON() = %v after %q, want %q", err, b.requests, want)
	}
	if err := cas.SwapJSON(t.Context(), b, []byte("k"), nil, func() {}, 0); err == nil || len(b.requests) != 1 {
		t.Errorf("SwapJSON() of a function = %v after %q, want an error and no request", err, b.requests)
	}
}
