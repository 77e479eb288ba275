package chans_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/chans"
)

func TestSeveralRingsCountAsOne(t *testing.T) {
	c := make(chan struct{}, 1)
	chans.Ring(c)
	chans.Ring(c)
	if len(c) != 1 {
		t.Errorf("two rings have left %d tokens, want 1", len(c))
	}
}
