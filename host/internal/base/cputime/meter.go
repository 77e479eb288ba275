// Package cputime measures the processor time of guests, and of the work that the host does for them.
package cputime

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

// Only the system knows how long a thread has really run, and asking it can cost as much as a small run. So a Meter
// takes the elapsed time for a short stretch of work, in which the system can hardly have run anything else. For a longer
// stretch it needs the thread's clock at both ends. The stretches on one thread share a recent reading as their beginning.
const (
	// shortStretch is the elapsed time up to which a stretch counts without a reading.
	shortStretch = 100 * time.Microsecond
	// readingLife is how old a reading may be at the beginning of a stretch. It bounds the error of a long stretch.
	readingLife = 250 * time.Microsecond
)

// reading is the processor time that a thread had used at some moment.
type reading struct {
	thread uintptr
	at     time.Time
	used   time.Duration
}

// readings has about one reading for each of Go's processors, which mostly stays on the same thread.
var readings = sync.Pool{New: func() any { return new(reading) }}

// currentThread identifies the caller's thread without a system call. Go has promised to keep this function.
//
//go:linkname currentThread runtime.getm
func currentThread() uintptr

// threads counts the meters that have a thread.
var threads atomic.Int32

// maxThreads is the most meters that may have one.
func maxThreads() int32 { return int32(sysmem.ThreadShares().Meters) }

// Meter adds up the processor time of one goroutine between Start and Stop. Meanwhile the goroutine has its thread to
// itself, so the result is right even if the goroutine blocks or is preempted. But it then occupies that thread, so a
// goroutine should stop its meter before it waits. The zero value is a stopped meter.
//
// A meter that gets no thread counts at most shortStretch for each stretch, so a goroutine that computes must call Tick often.
type Meter struct {
	running bool
	used    time.Duration
	began   time.Time // of the current stretch
	base    *reading  // nil unless the meter has a thread
}

// Running reports whether the meter was started and not stopped.
func (m *Meter) Running() bool { return m.running }

// Start starts a stopped meter. The same goroutine must call Stop.
func (m *Meter) Start(now time.Time) {
	m.running = true
	m.began = now
	if threads.Add(1) > maxThreads() {
		threads.Add(-1)
		return
	}
	runtime.LockOSThread()
	base := readings.Get().(*reading)
	thread := currentThread()
	age := now.Sub(base.at)
	if base.thread != thread || age < 0 || age > readingLife {
		*base = reading{thread: thread, at: now, used: threadTime()}
	}
	m.base = base
}

// Stop stops a running meter.
func (m *Meter) Stop(now time.Time) {
	m.Update(now)
	m.running = false
	if m.base == nil {
		return
	}
	readings.Put(m.base)
	m.base = nil
	runtime.UnlockOSThread()
	threads.Add(-1)
}

// Tick lets a running meter without a thread end its stretch, and try again to get a thread.
func (m *Meter) Tick(now time.Time) {
	if m.base == nil {
		m.Update(now)
		m.Start(now)
	}
}

// Update ends the current stretch of a running meter and begins the next one, so that Used covers the time until now.
func (m *Meter) Update(now time.Time) {
	computed := max(0, now.Sub(m.began))
	if m.base == nil {
		computed = min(computed, shortStretch)
	}
	if computed > shortStretch {
		used := threadTime()
		if sinceReading := used - m.base.used; sinceReading < computed { // the thread has not run all the time
			computed = max(0, sinceReading-m.began.Sub(m.base.at))
		}
		m.base.at = now
		m.base.used = used
	}
	m.used += computed
	m.began = now
}

// Add counts processor time that another goroutine has used.
func (m *Meter) Add(used time.Duration) { m.used += used }

// Used returns the processor time until the last Update or Stop.
func (m *Meter) Used() time.Duration { return m.used }

// AtMost returns an upper bound for the processor time of a running meter. It needs no system call.
func (m *Meter) AtMost(now time.Time) time.Duration { return m.used + now.Sub(m.began) }

// Exceeds reports whether a running meter has counted more than limit. Below the limit it needs no system call.
func (m *Meter) Exceeds(limit time.Duration, now time.Time) bool {
	if m.AtMost(now) <= limit {
		return false
	}
	m.Update(now)
	return m.used > limit
}

// Measure calls work with a running meter, and returns the processor time of work.
func Measure(work func(*Meter)) time.Duration {
	var m Meter
	m.Start(time.Now())
	work(&m)
	m.Stop(time.Now())
	return m.Used()
}
