// Package lazy does slow work only when a caller wants its result.
package lazy

import (
	"sync"
	"sync/atomic"
)

// UntilSuccess is like sync.OnceValues, but calls f again after an error. A full disk or a damaged file may pass.
func UntilSuccess[T any](f func() (T, error)) func() (T, error) {
	var mu sync.Mutex
	var known atomic.Pointer[T]
	first := func() (T, error) {
		mu.Lock()
		defer mu.Unlock()
		if v := known.Load(); v != nil {
			return *v, nil
		}
		v, err := f()
		if err == nil {
			known.Store(&v)
		}
		return v, err
	}
	return func() (T, error) {
		if v := known.Load(); v != nil {
			return *v, nil
		}
		return first()
	}
}
