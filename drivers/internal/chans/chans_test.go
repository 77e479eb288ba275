package chans_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers/internal/chans"
)

func TestSeveralRingsCountAsOne(t *testing.T) {
	c := make(chan struct{}, 1)
	chans.Ring(c)
	chans.Ring(c)
	if len(c) != 1 {
		t.Errorf("two rings have left %d tokens, want 1", len(c))
	}
}

func TestClosed(t *testing.T) {
	c := make(chan struct{})
	before := chans.Closed(c)
	close(c)
	if after := chans.Closed(c); before || !after {
		t.Errorf("Closed() = %t before close and %t after it", before, after)
	}
}
