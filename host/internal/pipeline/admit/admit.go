// Package admit is the waiting room of a queue: it decides when a received message may start. The room owns each
// message from its receipt until its run begins.
//
// A slot, which is the capacity for one concurrent run, takes the next message (room.go, fair.go) and asks each rule
// about the message (slot.go). A rule has three answers: run now, hold the message in this host until it is woken, or
// put it back, which returns it to the broker with a delay. The room carries out the answer (wait.go), and knows why
// and since when each message waits (message.go, away.go). It also counts each message's bytes until the message has left the
// host, and lets the queue receive only what fits (memory.go).
//
// The room also counts what waits for a pause or a limit (lines.go, load.go), and ends those waits when their cause is lifted
// (cause.go, wake.go).
//
// The built-in rules are in pause.go, budget.go, portions.go, turn.go, limits.go and unserved.go. Other packages add their
// rules to Host.Rules.
package admit

import (
	"context"
	"sync/atomic"
	"time"
)

// A Rule decides whether a message may run now. If the message may run, the rule returns a nil Wait, and the Place that
// it has acquired for the run, if any. Slots call a rule concurrently before each run, so a rule should neither
// allocate nor block for a message that may run. ctx ends when the queue stops.
//
// A message runs if all rules agree. If one rule does not agree, the message releases the places that it got from the
// other rules before it starts to wait.
type Rule func(ctx context.Context, m *Message, now time.Time) (Place, *Wait)

// A Place is a resource that a message occupies while it runs, such as a share of a concurrency limit. Calling the
// function releases the resource. The room calls it exactly once: after the run, or with ran false if no run took
// place.
type Place func(ran bool)

// Wait is a rule's answer for a message that may not run now.
type Wait struct {
	Why Reason
	// Hold blocks while the message waits in this host, without a slot. Hold returns true when the rules should be
	// asked again, and false when ctx ends. If Hold returns a Place, the message keeps the place, and this rule is not
	// asked again. The message is put back to the broker if Hold is nil, if Hold returns false, or if the room is full.
	Hold func(ctx context.Context) (Place, bool)
	For  time.Duration // how long Hold may take; 0 means standbyWait
	// RunsNeedIt is true if running messages may also wait for the place that Hold returns. The held message then keeps
	// the place only if a slot is free for it. Otherwise there could be a deadlock: the message waits for a slot, while
	// the runs in all slots wait for its place.
	RunsNeedIt bool
	// Until is when the broker should deliver the message again if it is put back. If Until is zero, the room chooses
	// the time, so that the messages of a job return one after the other.
	Until time.Time
	// Paced makes Until the earliest time, so that a large backlog returns slowly.
	Paced bool
	// Own is true if the reason to wait concerns only this message. If Own is false, a fair queue makes the other
	// messages of the same customer wait behind this message.
	Own bool
	// Needless is true if the message need not run at all. The message is then acknowledged, with Why as its outcome.
	Needless bool
	// Cause, unless it is nil, ends the wait early when it is lifted, also if the message was put back.
	Cause Cause

	inSlot    bool          // the message keeps its slot while Hold blocks
	heldCount *atomic.Int64 // counts the message while it is held; nil selects the counter of the rule
	// delay, if set, computes the delay of a put-back and replaces Until. It returns 0 if the queue stops.
	delay func(context.Context) time.Duration
	// awaitResume blocks until a fair queue may serve the message's customer again, after the customer's messages were
	// set aside in a subqueue. If awaitResume is nil, the queue waits until Until, but at least slotWait and at most
	// standbyWait.
	awaitResume func(context.Context)
	// preferSubqueue is true if a fair queue should set the customer's messages aside in a subqueue, and should call
	// Hold only if that is not possible.
	preferSubqueue bool
	forPlan        bool // true if the message waits because its plan has all the slots that it may have
}

// Reason is why a message waits, in one word.
type Reason string

// The reasons of this package's rules.
const (
	Turn      Reason = "turn" // the message waits for a slot, or for its handler's own concurrency or rate
	Limit     Reason = "limit"
	Budget    Reason = "budget"
	Paused    Reason = "paused"
	NoHandler Reason = "no-handler"
)

// Host is the state that the waiting rooms of all queues on one host share.
type Host struct {
	// Rules are asked after the built-in rules of this package. Set them before the first room is made.
	Rules []Rule
	// Early are rules that are asked right after the check for pauses, before a message uses up anything of its
	// handler's concurrency, rate or shared limits.
	Early []Rule
	// Memory bounds the bytes of the messages in all rooms. Replace it only before the first room is made.
	Memory *Memory

	gates    gates
	suspects suspects
	bytes    atomic.Int64 // the total payload size of the messages that are held without a slot
}

// NewHost returns a Host without rooms, whose Memory is larger than any machine's.
func NewHost() *Host { return &Host{suspects: newSuspects(), Memory: NewMemory(1 << 50)} }
