package headroom_test

import (
	"errors"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/headroom"
)

func TestWritesInFlightCount(t *testing.T) {
	var g headroom.Guard
	measure := func() (int64, int64, error) { return 250, 1600, nil }
	write := func() error { return g.Write(100, measure, func() error { return nil }) }
	if err := g.Write(100, measure, write); !errors.Is(err, drivers.ErrQuota) {
		t.Errorf("two writes of 100 bytes at once, with 150 to spare: %v, want ErrQuota", err)
	}
	if err := write(); err != nil {
		t.Errorf("one write of 100 bytes, with 150 to spare: %v, want nil", err)
	}
}
