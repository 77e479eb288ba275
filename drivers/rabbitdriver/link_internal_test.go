package rabbitdriver

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

// A caller that has already given up leaves no goroutine that waits for its channel. synctest would report that one.
func TestChannelAfterTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := new(session).channel(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("channel() = %v, want context.Canceled", err)
		}
	})
}
