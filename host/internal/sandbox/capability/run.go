package capability

import (
	"context"
	"log/slog"
	"sync"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/cputime"
)

// Run is what a capability can ask of the run that it serves. Only the run's goroutine may call it. A method that ends the
// run does not return.
type Run interface {
	// Header returns a header of the message.
	Header(name string) (value string, ok bool)
	// Durable reports whether the run has a journal, or repeats one that had.
	Durable() bool
	// Log adds a line to the run's log. Debugs reports whether anybody sees a debug line of a run that succeeds.
	Log(level slog.Level, text string, attrs ...slog.Attr)
	Debugs() bool

	// Taped reports whether the run is recorded, replayed or durable. Otherwise its calls need no bodies.
	Taped() bool
	// Resume follows a wait. It ends the run if that was stopped or its deadline has passed.
	Resume()
	// End ends the run. After an interruption the message waits a while before its next one.
	End(abi.End)
	// Refused notes a refusal that the guest gets inside an answer. The errors of Admit and Do count without it.
	Refused(Refusal)
	// Kept returns a place that lasts as long as the guest's memory, or nil if that serves only this message.
	Kept(k *Kind) *any
	// Started returns a place for what the module has done while it started. All its instances share that. It is stored
	// with the module's image, so the keys and values of a start must be numbers, texts, or slices of these.
	Started(k *Kind) *sync.Map

	// Seat returns the message's seat at its handler's resource, or nil.
	Seat() Seat
	// Bucket returns the handler's place in the host's store, or nil.
	Bucket() drivers.Bucket
	// Defer adds a message to the run's result, if its queue would accept it.
	Defer(x *Exchange, s Send) error
	// Deferred returns the messages that Defer has added. The caller may change their Timing.
	Deferred() []Send
	// Outbox returns the run's engine.Outbox, which may be nil, and the name of the message's queue. A capability may look
	// for further methods of the outbox.
	Outbox() (outbox any, queue string)
	// Identity returns texts that are the same in all runs of the message, and differ for a second send with the same id.
	// One of them is the value of a header.
	Identity(header string) []string
	// Await returns what was posted for the message's queue under the call's Target. If nothing is there yet, it ends the run
	// with the given text, and a later run makes the call again. After the call's TTL the error is ErrNotInTime. The run must
	// have a journal.
	Await(x *Exchange, text string) ([]byte, error)

	Guest
	Streams
}

// Streams is the part of a Run for transfers that go on between calls. Their Session must be a Holder, and end them.
type Streams interface {
	// MayStream reports whether the run may do what no tape can repeat. It must call GiveUpRecord when it does.
	MayStream(k *Kind) bool
	GiveUpRecord(why string)
	// Context ends with the run.
	Context() context.Context
	// Afterwork returns the owner of goroutines that end a transfer after the run. Any goroutine may use it.
	Afterwork() *Afterwork
	// Hold reports whether the host has that many more bytes for the run, until Drop. Any goroutine may call these two.
	Hold(size int) bool
	Drop(size int)
}

// Billed is a Run that can count the work which a capability does for it in other goroutines.
type Billed interface {
	// Account returns nil if that work does not count for this handler.
	Account() *cputime.Account
}

// Guest is the part of a Run that only an Import needs.
type Guest interface {
	// Memory returns a range of the guest's memory. If the range is not inside, it ends the run.
	Memory(ptr, n uint64) []byte
	// Charge looks at the deadline if that many bytes take long to touch.
	Charge(bytes int)
	// Starting reports whether the instance starts, and has no message yet. Only a call that Relays works then.
	Starting() bool
	Session(k *Kind) Session

	// Do makes a call and waits for its answer.
	Do(k *Kind, op *Op, c Call) *Exchange
	// Start begins a call, unless it is refused.
	Start(k *Kind, op *Op, c Call) (id uint32, err error)
	// Wait waits for a call that Start has begun. It returns nil if the capability has no such call. Otherwise it first
	// releases former, whose memory the answer may need.
	Wait(k *Kind, id uint32, former *Exchange) *Exchange
	// Release lets the run use the memory of an exchange for something else. x may be nil.
	Release(x *Exchange)
}

// MaxHead limits the names, targets and headers that a guest passes, in bytes.
const MaxHead = 64 << 10

// MaxRecord is the most that the record of a run can hold, in bytes.
const MaxRecord = 4 << 20
