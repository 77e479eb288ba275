package compile

import (
	"context"
	"math"

	"github.com/guesthand/guesthand/host/engine/rewrite"
)

// A compilation may use a third of the free memory. Usually at most two run at a time, and the host's own runs need the rest.
// On a small machine a third may be too little for a module. That module is compiled alone, and gets both thirds.

const (
	freeShare = 3
	// usualMemory is enough for a module that is too small for Enough, such as the interpreter of JavaScript.
	usualMemory = 2 * MinMemory
	// wholeRoom is the weight of a compilation that runs alone. Every other has the weight 1.
	wholeRoom = math.MaxInt32
)

// makeRoom waits until a module may be compiled, and returns the limit of its process's memory. The caller must call leave
// afterwards.
func (c *Processes) makeRoom(ctx context.Context, core []byte, cfg Settings) (memory uint64, leave func(), err error) {
	if err := c.room.Acquire(ctx, 1); err != nil { // the free memory says little while a module is compiled alone
		return 0, nil, err
	}
	enough, _ := Enough(rewrite.SizesOf(core))
	share := c.Free() / freeShare
	if share >= min(cfg.CompileMemory, max(enough, usualMemory)) {
		return min(cfg.CompileMemory, share), func() { c.room.Release(1) }, nil
	}
	c.room.Release(1)
	if err := c.room.Acquire(ctx, wholeRoom); err != nil {
		return 0, nil, err
	}
	c.endIdle()
	return max(MinMemory, min(cfg.CompileMemory, c.Free()/freeShare*2)), func() {
		c.endIdle() // the host needs the memory to load the code
		c.room.Release(wholeRoom)
	}, nil
}
