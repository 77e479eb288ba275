//go:build linux || darwin

package cputime

import (
	"runtime"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// compute uses about so much processor time, and returns how much it was exactly. The caller must be locked to its thread.
func compute(d time.Duration) time.Duration {
	began := threadTime()
	for {
		if used := threadTime() - began; used >= d {
			return used
		}
	}
}

// overload keeps more threads busy than the machine has processors, until the test ends.
func overload(t *testing.T) {
	threads := 2 * runtime.NumCPU()
	before := runtime.GOMAXPROCS(threads + 1)
	var stop atomic.Bool
	var spinning sync.WaitGroup
	for range threads {
		spinning.Go(func() {
			for !stop.Load() {
			}
		})
	}
	t.Cleanup(func() {
		stop.Store(true)
		spinning.Wait()
		runtime.GOMAXPROCS(before)
	})
}

func TestMeterOnAnOverloadedMachine(t *testing.T) {
	overload(t)
	for _, stretch := range []time.Duration{shortStretch / 2, 5 * shortStretch, 20 * time.Millisecond} {
		var m Meter
		var want time.Duration
		for want < 40*time.Millisecond {
			m.Start(time.Now())
			want += compute(stretch)
			m.Stop(time.Now())
			runtime.LockOSThread()
			compute(shortStretch / 2) // the host's own work
			runtime.UnlockOSThread()
		}
		if got := m.Used(); got < want*3/4 || got > want*3/2 {
			t.Errorf("stretches of %s: Used() = %s, want about %s", stretch, got, want)
		}
	}
}

// The other goroutines would run on the thread of the blocked one, unless the meter reserves that thread.
func TestMeterOfABlockedGoroutine(t *testing.T) {
	overload(t)
	runtime.GOMAXPROCS(1)
	var m Meter
	m.Start(time.Now())
	time.Sleep(100 * time.Millisecond)
	m.Stop(time.Now())
	if got := m.Used(); got > 10*time.Millisecond {
		t.Errorf("after a sleep of 100ms, Used() = %s, want nearly 0", got)
	}
}

// blockMeters starts n meters whose goroutines block until release is called.
func blockMeters(n int) (release func()) {
	goOn := make(chan struct{})
	var started, ended sync.WaitGroup
	started.Add(n)
	for range n {
		ended.Go(func() {
			var m Meter
			m.Start(time.Now())
			started.Done()
			<-goOn
			m.Stop(time.Now())
		})
	}
	started.Wait()
	return func() {
		close(goOn)
		ended.Wait()
	}
}

func TestBlockedMetersTakeABoundedNumberOfThreads(t *testing.T) {
	created := pprof.Lookup("threadcreate")
	before := created.Count()
	blockMeters(4 * int(maxThreads()))()
	if got := created.Count() - before; got > 2*int(maxThreads()) {
		t.Errorf("%d blocked meters have made %d threads, want about %d", 4*maxThreads(), got, maxThreads())
	}
	if got := threads.Load(); got != 0 {
		t.Errorf("after all meters have stopped, %d count as having a thread, want 0", got)
	}
}

func TestMeterWithoutAThread(t *testing.T) {
	release := blockMeters(int(maxThreads()))
	var m Meter
	now := time.Now()
	m.Start(now)
	for _, stretch := range []time.Duration{shortStretch / 2, time.Second, shortStretch / 2} {
		now = now.Add(stretch)
		m.Tick(now)
	}
	if got := m.Used(); got != 2*shortStretch {
		t.Errorf("after two short stretches and a long one, Used() = %s, want %s", got, 2*shortStretch)
	}
	release()
	m.Tick(now)
	if m.base == nil {
		t.Error("after the other meters have stopped, the meter has no thread, want one")
	}
	m.Stop(now)
}
