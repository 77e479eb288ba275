// Package kind is the contract between the engine and the kinds of instance. A kind decides what happens to an instance
// between its messages. To add a kind, write a package beside this one, and list its Kind in package builtin.
package kind

import (
	"context"
	"fmt"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
)

// Kind describes one kind of instance.
type Kind struct {
	// Name is the value of the key "instances" that selects the kind.
	Name string
	// Why explains the kind in the output of `guesthand inspect`.
	Why string
	// SharesMemory is true if a message finds the memory as the previous message left it. Otherwise the engine restores
	// the memory after each message.
	SharesMemory bool
	// Background is true if the guest also runs between messages, and may reach the outside while it starts. Such an
	// instance has no memory image, and keeps its own memory reservation up to date. A message rather waits for a busy one
	// than starts another.
	Background bool
	// New returns the Lifecycle of a new instance, before the instance has any memory.
	New func(Instance) Lifecycle
}

// Lifecycle is the steps in the life of one instance. The engine calls them in this order, never concurrently:
//
//	Start ─▶ Acquire ─▶ Serve ─▶ Reusable ─▶ Recycle ─▶ Close
//	            ▲                               │
//	            └───────── next message ────────┘
//
// Recycle may also follow Start directly, and Close may follow any step. The parameter run is the run that needs the
// instance. It ends when the run is stopped, and a kind must pass it on to the Instance unchanged.
type Lifecycle interface {
	// Start runs the module's initializers. If it fails, it frees the instance, and end says why. The engine skips Start
	// for an instance that it makes from a memory image.
	Start(run context.Context) (end abi.End, ok bool)
	// Acquire takes the instance for a message. If it returns false, the engine closes the instance and looks for another.
	Acquire(run context.Context) bool
	// Serve runs the message, and sets how the run ended.
	Serve(run context.Context, end *abi.End)
	// Reusable reports whether the instance may serve another message after a run with the given end. If it may not, a
	// reason that is not "" goes to the operator.
	Reusable(end *abi.End) (ok bool, reason string)
	// Recycle follows every use of the instance. If keep is true, it prepares the instance for the next message. It
	// reports whether the instance is ready for that message.
	Recycle(keep bool) bool
	// Close frees the instance. It must not wait for the guest.
	Close()
}

// Instance is the engine's side of an instance. Its Lifecycle methods are the default steps, so a kind embeds the
// Instance and overrides only the steps in which the kind differs.
type Instance interface {
	Lifecycle
	State() State
	// InBackground returns other steps for the instance, with which the guest keeps its open calls from one message to the
	// next, and also runs between messages. Only a Kind with Background may call it, and only in New.
	InBackground() Lifecycle
}

// State describes an instance after a message.
type State struct {
	// Size is the instance's memory now, StartSize its memory after the start, and Limit the handler's limit, in bytes.
	Size, StartSize, Limit uint64
	// Leftover names work that a message has left unfinished in the instance, or is "".
	Leftover string
}

// GrowthReason is the reason for replacing an instance whose memory has grown too much.
func (s State) GrowthReason() string {
	return fmt.Sprintf("its memory has grown to %s of %s (memory)", bytesize.Text(s.Size), bytesize.Text(s.Limit))
}
