package chans_test

import (
	"context"
	"errors"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/chans"
)

func TestCallerCanGiveUpWaitingForALock(t *testing.T) {
	l := chans.NewLock()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for range 2 {
		if err := l.Take(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := l.Take(ended); !errors.Is(err, context.Canceled) {
			t.Errorf("Take() of a held lock = %v, want %v", err, context.Canceled)
		}
		l.Release()
	}
}
