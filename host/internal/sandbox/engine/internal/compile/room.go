package compile

import (
	"context"
	"math"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// A compilation may use a third of the free memory. Usually at most two run at a time, and the host's own runs need the rest.
// On a small machine a third may be too little for a module. That module is compiled alone, and gets both thirds. If even they are
// too little while runs have the memory, the host starts no new runs until enough of them have ended. Under a tight limit on threads,
// each module is compiled alone.

const (
	freeShare = 3
	// usualMemory is enough for a module that is too small for Enough, such as the interpreter of JavaScript.
	usualMemory = 2 * MinMemory
	// wholeRoom is the weight of a compilation that runs alone. Every other has the weight 1.
	wholeRoom = math.MaxInt32
	// roomWait is the longest that a compilation waits for runs to end. It is a little more than their default timeout.
	roomWait = 35 * time.Second
	roomTick = 50 * time.Millisecond
	// Runs that have less than the free memory divided by minorPart are not worth waiting for.
	minorPart = 16
)

// Runs are the runs of this process, with which a compiler process shares the machine's memory.
type Runs interface {
	// Reserved returns the memory of their instances.
	Reserved() uint64
	// Hold lets no run start until resume is called.
	Hold() (resume func())
	// Shrink gives the memory of idle instances and of garbage back to the system.
	Shrink()
	// Lend lets runs take only a part of left bytes more, until end is called.
	Lend(left uint64) (end func())
}

// makeRoom waits until a module may be compiled, and returns the limit of its process's memory. The caller must call leave
// afterwards.
func (c *Processes) makeRoom(ctx context.Context, core []byte, earlier codecache.Trial, cfg Settings) (memory uint64, leave func(), err error) {
	if err := c.room.Acquire(ctx, 1); err != nil { // the free memory says little while a module is compiled alone
		return 0, nil, err
	}
	need, _ := Enough(rewrite.SizesOf(core))
	couldHelp := c.runsCouldHelp(earlier, cfg)
	if earlier.Memory > 0 && couldHelp {
		need = cfg.CompileMemory
	}
	need = min(need, cfg.CompileMemory)
	share := c.Free() / freeShare
	if share >= min(cfg.CompileMemory, max(need, usualMemory)) && !sysmem.ThreadShares().Tight {
		return min(cfg.CompileMemory, share), func() { c.room.Release(1) }, nil
	}
	c.room.Release(1)
	if err := c.room.Acquire(ctx, wholeRoom); err != nil {
		return 0, nil, err
	}
	c.endIdle()
	if couldHelp && alone(c.Free()) < need {
		defer c.Runs.Hold()()
		if !c.awaitRuns(ctx, need) {
			c.room.Release(wholeRoom)
			return 0, nil, ctx.Err()
		}
	}
	free := c.Free()
	memory = max(MinMemory, min(cfg.CompileMemory, alone(free)))
	endLoan := c.Runs.Lend(free - min(free, memory))
	return memory, func() {
		c.endIdle() // the host needs the memory to load the code
		endLoan()
		c.room.Release(wholeRoom)
	}, nil
}

// alone returns the part of the free memory for a module that is compiled alone.
func alone(free uint64) uint64 { return free / freeShare * 2 }

// runsCouldHelp reports whether a module would get a trial after an earlier one if no run had memory. Otherwise each new try of a
// module that never fits would hold up the runs.
func (c *Processes) runsCouldHelp(earlier codecache.Trial, cfg Settings) bool {
	return refusal(earlier, min(cfg.CompileMemory, alone(c.Free())+alone(c.Runs.Reserved())), cfg) == nil
}

// awaitRuns waits until need bytes can be spared, or until waiting would gain little, but at most roomWait. It returns false if
// ctx ends first.
func (c *Processes) awaitRuns(ctx context.Context, need uint64) bool {
	for end := time.Now().Add(roomWait); time.Now().Before(end); {
		c.Runs.Shrink()
		if free := c.Free(); alone(free) >= need || c.Runs.Reserved() <= free/minorPart {
			return true
		}
		if !clock.Sleep(ctx, roomTick) {
			return false
		}
	}
	return true
}
