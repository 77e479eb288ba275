package capability

import (
	"context"

	"github.com/guesthand/guesthand/abi"
)

// Worker is the Run of an instance that lives like a worker process. Its sessions and its Context last as long as the
// instance, so Holder.Ends comes only at that end. Seat is nil between messages, and Starting is never true.
type Worker interface {
	Run
	// OwnSeat returns the instance's seat for what it does outside a message's transaction, or nil.
	OwnSeat() Seat
	// Side says for whom the guest makes its current call.
	Side() Side
	// SendNow sends a message of background work.
	SendNow(ctx context.Context, s Send) error
}

// Side tells a message's work from background work. Only the guest knows which is which while it has a message.
type Side int

// The sides.
const (
	UnknownSide Side = iota // there is a message, and the guest has not said more
	ForMessage
	InBackground
)

// Renewer is a Session with limits for one run. In a Worker they begin again with each message, after it, and each minute
// without one.
type Renewer interface{ Renew() }

// Settler is a Session that has something to do when a Worker's message has ended.
type Settler interface {
	// Settle may change the end. It returns why the instance must not get another message, or "".
	Settle(end *abi.End) (spoiled string)
}

// Conversation is a Session whose work takes several calls.
type Conversation interface {
	// Midway reports whether a Worker should go on for a moment before it stops, or else before it gets a message.
	Midway(stopping bool) bool
}

// Spoiler is a Holder that can say why Ends has returned false.
type Spoiler interface{ Spoiled() string }
