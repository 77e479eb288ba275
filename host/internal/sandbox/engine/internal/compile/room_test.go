package compile

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
)

// busyHost is a machine with 450 MiB for runs and compilers. While new runs are held, the others end after some time.
type busyHost struct {
	runs time.Duration

	mu       sync.Mutex
	reserved uint64
	heldAt   time.Time
	left     uint64 // of the open loan
}

func (h *busyHost) Reserved() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.heldAt.IsZero() && time.Since(h.heldAt) >= h.runs {
		h.reserved = 0
	}
	return h.reserved
}

func (h *busyHost) Hold() func() {
	h.heldAt = time.Now()
	return func() { h.heldAt = time.Time{} }
}

func (h *busyHost) Shrink() {}

func (h *busyHost) Lend(left uint64) func() {
	h.left = left
	return func() { h.left = 0 }
}

func (h *busyHost) compilers() *Processes {
	c := NewProcesses(nil, nil, slog.New(slog.DiscardHandler))
	c.Runs = h
	c.Free = func() uint64 { return 450*mib - h.Reserved() }
	return c
}

func TestCompilationWaitsForRuns(t *testing.T) {
	small, large := withFunctions(100), withFunctions(slices.Repeat([]int{1 << 10}, 12<<10)...)
	for _, tt := range []struct {
		name    string
		core    []byte
		earlier uint64 // the memory that was too little
		runs    time.Duration
		waits   time.Duration
		want    uint64
	}{
		{"a large module", large, 0, 5 * time.Second, 5 * time.Second, 300 * mib},
		{"runs that do not end", large, 0, time.Hour, roomWait, 100 * mib},
		{"a small module", small, 0, 5 * time.Second, 0, 100 * mib},
		{"a small module that needs much", small, 100 * mib, 5 * time.Second, 5 * time.Second, 300 * mib},
		{"a module that never fits", large, 300 * mib, 5 * time.Second, 0, 100 * mib},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := &busyHost{runs: tt.runs, reserved: 300 * mib}
			began := time.Now()
			memory, leave, err := h.compilers().makeRoom(t.Context(), tt.core, codecache.Trial{Memory: tt.earlier}, Settings{CompileMemory: 2 << 30})
			if err != nil || memory != tt.want || time.Since(began) != tt.waits {
				t.Fatalf("%s: makeRoom() = %d MiB, %v after %s, want %d MiB after %s", tt.name, memory/mib, err, time.Since(began), tt.want/mib, tt.waits)
			}
			if !h.heldAt.IsZero() || h.left != memory/2 {
				t.Errorf("%s: during the compilation, runs are held since %v and have %d MiB, want %d", tt.name, h.heldAt, h.left/mib, memory/2/mib)
			}
			if leave(); h.left != 0 {
				t.Errorf("%s: the loan outlasts the compilation", tt.name)
			}
		})
	}
}

func TestCancelledWaitLeavesTheRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &busyHost{runs: time.Hour, reserved: 300 * mib}
		c := h.compilers()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _, err := c.makeRoom(ctx, withFunctions(100), codecache.Trial{Memory: 100 * mib}, Settings{CompileMemory: 2 << 30})
		if err == nil || !h.heldAt.IsZero() || !c.room.TryAcquire(wholeRoom) {
			t.Errorf("makeRoom() = %v, and it has not let runs and other compilations go on", err)
		}
	})
}
