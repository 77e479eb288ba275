package egress_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/dialer"
)

// Every connection of a client passes the tests' barrier. Without that, a broken guard would let other tests of this
// package reach the addresses that they name.
func TestDialsPassTheBarrier(t *testing.T) {
	before := dialer.Barrier
	defer func() { dialer.Barrier = before }()
	var dials atomic.Int64
	dialer.Barrier = func(d *net.Dialer) {
		d.ControlContext = func(context.Context, string, string, syscall.RawConn) error {
			dials.Add(1)
			return errors.New("refused by the test")
		}
	}
	for _, encrypted := range []bool{false, true} {
		s := newSite(t, encrypted, func(http.ResponseWriter, *http.Request) {}, nil)
		if _, err := s.get(t, "/"); err == nil || dials.Swap(0) == 0 {
			t.Errorf("%s was dialled past the barrier: %v", s.URL, err)
		}
	}
}
