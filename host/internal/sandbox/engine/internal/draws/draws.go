// Package draws notes the random numbers that a guest takes while it starts, and names who took them. An image would give
// the same ones to all messages.
package draws

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
)

// Bounds of a Log.
const (
	maxDraws    = 4096
	maxBytes    = 32 << 10 // of all draws that are kept
	maxReadings = 1 << 20
	maxTimes    = 256
)

// Draw is one request for random bytes.
type Draw struct {
	Bytes []byte // nil if they are too many to keep
	Site  Site   // if the guest has named it
	Stack []byte // the top of a Go guest's stack
}

// Time is a reading of the wall clock, which may have seeded a generator.
type Time struct {
	Nanos int64
	Stack []byte
}

// Log has what a start has learned from outside. A twin's Log gives a second start the same, with chosen differences.
type Log struct {
	Draws    []Draw
	Times    []Time
	Overflow bool // some draws are missing

	readings []int64 // of both clocks
	size     int
	next     Site

	// Only for a twin.
	twin  bool
	plan  [][]byte
	later int64
	spare *rand.ChaCha8
	halt  int // see Halting

	// HaltedIn is the place at which a start with a Log from Halting has ended.
	HaltedIn Site
}

// AtClock lets Halting end a start at its first reading of a clock.
const AtClock = -1

// ErrHalted is the panic that ends a start with a Log from Halting. WebAssembly tells its calls in progress only with an error.
var ErrHalted = errors.New("the start has reached the draw that the host looks for")

// Halting returns the Log for a start that ends at a draw, which counts from 1, or AtClock.
func (l *Log) Halting(at int) *Log {
	twin := l.Twin(nil)
	twin.halt = at
	return twin
}

// Halts reports whether the Log is from Halting.
func (l *Log) Halts() bool { return l.halt != 0 }

// Name says who makes the next draw.
func (l *Log) Name(s Site) { l.next = s }

// Drew notes the bytes that the guest is about to get. A twin changes them.
func (l *Log) Drew(b []byte, stack func() []byte) {
	d := Draw{Site: l.next}
	l.next = nil
	if l.halt == len(l.Draws)+1 {
		panic(ErrHalted)
	}
	if n := len(l.Draws); n < len(l.plan) && len(l.plan[n]) == len(b) {
		copy(b, l.plan[n])
	} else if l.twin {
		l.spare.Read(b) //nolint:errcheck // never fails
	}
	if len(l.Draws) == maxDraws {
		l.Overflow = true
		return
	}
	if l.size+len(b) <= maxBytes {
		d.Bytes = bytes.Clone(b)
		l.size += len(b)
	}
	if d.Site == nil && !l.twin {
		d.Stack = stack()
	}
	l.Draws = append(l.Draws, d)
}

// Clock notes a reading of a clock, and returns what the guest gets.
func (l *Log) Clock(now int64, wall bool, stack func() []byte) int64 {
	switch {
	case l.halt == AtClock:
		panic(ErrHalted)
	case !l.twin:
		if len(l.readings) < maxReadings {
			l.readings = append(l.readings, now)
		}
		if wall && len(l.Times) < maxTimes {
			l.Times = append(l.Times, Time{now, stack()})
		}
	case len(l.readings) > 0:
		now = l.readings[0]
		l.readings = l.readings[1:]
	case wall:
		now += l.later
	}
	return now
}

// Trim frees what is only needed to examine the start.
func (l *Log) Trim() {
	l.Times, l.readings = nil, nil
	for i := range l.Draws {
		l.Draws[i].Stack = nil
	}
}

// Twin returns the Log for a start that finds the same times, and the given bytes for each draw.
func (l *Log) Twin(plan [][]byte) *Log {
	return &Log{twin: true, plan: plan, readings: l.readings, spare: Stream("spare")}
}

// Stranger returns the Log for a start that finds other random bytes, and a time that differs in each of its units.
func Stranger() *Log {
	const later = 90_061_001_001_001 // a day, an hour, a minute and so on, in ns
	return &Log{twin: true, later: later, spare: Stream("stranger")}
}

// Stream returns random numbers that follow from their purpose alone, so all hosts find the same.
func Stream(purpose any) *rand.ChaCha8 {
	return rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, purpose)))
}
