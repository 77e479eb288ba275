// Package admit is the waiting room of a queue. It has each message from its receipt until its run begins.
//
// A slot takes the next message (room.go, fair.go) and asks each rule about it (slot.go). A rule has three answers: run
// now, hold the message here until it is woken, or put it back to the broker until a time. The room carries out the
// answer (wait.go), and knows why and since when each message waits (message.go, away.go).
//
// The rules are in pause.go, turn.go and limits.go. A new one is a function in Host.Rules.
package admit

import (
	"context"
	"sync/atomic"
	"time"
)

// A Rule says whether a message may run now. If so, it returns no Wait, and the place that it took for the run, if any.
// Slots call it concurrently before each run, so it should not allocate or wait for a message that may run. ctx ends when
// the queue stops.
//
// A message runs if all rules agree. If one does not, the message gives back the places of the others before it waits.
type Rule func(ctx context.Context, m *Message, now time.Time) (Place, *Wait)

// A Place is something that a message needs to itself while it runs. The room calls it exactly once to give it back:
// after the run, or with ran false if there was none.
type Place func(ran bool)

// Wait is a rule's answer for a message that may not run now.
type Wait struct {
	Why Reason
	// Hold keeps the message in this host, without a slot. It returns true when the rules should be asked again, and
	// false when ctx ends. If it returns a place, the message keeps that, and this rule is not asked again.
	// The message is put back if Hold is nil, if it returns false, or if the room is full.
	Hold func(ctx context.Context) (Place, bool)
	For  time.Duration // how long Hold may take; 0 means standbyWait
	// RunsNeedIt: runs may wait for the place that Hold returns. So the message keeps it only if a slot is free. Otherwise it
	// would wait for the slots of runs that wait for its place.
	RunsNeedIt bool
	// Until is when the message returns if it is put back. If it is zero, the messages of a job return one after the other.
	Until time.Time
	// Own: the reason is about this message only. Otherwise, in a fair queue, the others of its customer wait behind it.
	Own bool
	// Needless: the message need not run at all. It is acknowledged, and Why is its outcome.
	Needless bool

	inSlot bool                                // Hold keeps the slot
	line   *atomic.Int64                       // where a held message is counted; nil: with the others of its rule
	delay  func(context.Context) time.Duration // in place of Until; 0 if the queue stops
	// aside returns when a customer that was set aside may be served again; nil: after a moment, or at Until.
	aside      func(context.Context)
	asideFirst bool // Hold is only for a customer that cannot be set aside
}

// Reason is why a message waits, in one word.
type Reason string

// The reasons of this package's rules.
const (
	Turn      Reason = "turn" // a slot, or its handler's own concurrency or rate
	Limit     Reason = "limit"
	Paused    Reason = "paused"
	NoHandler Reason = "no-handler"
)

// Host is what the rooms of one host share.
type Host struct {
	// Rules are asked after those of this package. Set them before the first room is made.
	Rules []Rule
	// Early are asked before a message takes its turn and its place under the limits.
	Early []Rule

	gates    gates
	suspects suspects
	bytes    atomic.Int64 // payloads of the messages that are held without a slot
}

// NewHost returns a Host without rooms.
func NewHost() *Host { return &Host{suspects: newSuspects()} }
