package capability

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// Resources describes something that handlers share and the host keeps open, such as a database. A handler uses at most one.
type Resources struct {
	Table    string // each is a [TABLE.NAME] of the configuration
	Settings []drivers.Setting
	// Key is the setting of a grant that names one. KEY = "NAME" is short for such a grant. It is also the reason of a message
	// that waits for a seat.
	Key string
	// Check refuses settings that cannot work. key is the one to report. The error must not show a password.
	Check func(drivers.Settings) (key string, err error)
	// Inherited returns what the grants that name a resource get from its settings.
	Inherited func(drivers.Settings) drivers.Settings
	// Open does not connect yet.
	Open func(name string, s drivers.Settings, log *slog.Logger) (Resource, error)
}

// Resource is an open [TABLE.NAME]. Its methods may be called concurrently.
type Resource interface {
	// TrySeat returns a seat if one is free and the resource works, else nil. AwaitSeat waits for that until ctx ends.
	TrySeat() Seat
	AwaitSeat(ctx context.Context) Seat
	// WorkerSeat returns the seat of a Worker, which needs no Enter. It never waits for what the seats of messages have,
	// because those messages may wait for its instance.
	WorkerSeat(v Visit) Seat
	// Commits reports whether the runs of a handler are committed together with their outcome.
	Commits(grant drivers.Settings, durable bool) bool
	// Outcome returns what was committed for a message, without a seat. The error is drivers.ErrNotFound if nothing was.
	Outcome(ctx context.Context, v Visit) ([]byte, error)

	// Check connects. If commits is true, it also tries what such handlers need. Its error says what to do.
	Check(ctx context.Context, commits bool) ([]drivers.Finding, error)
	// Migrate makes what handlers that commit need, and reports whether anything was missing. Migration is the same as a text
	// for the resource's own tools.
	Migrate(ctx context.Context) (applied bool, err error)
	Migration() string

	// Run looks after the resource until ctx ends.
	Run(ctx context.Context)
	State() State
	// Close follows when all seats are left.
	Close()
}

// ErrUnreachable is wrapped by the errors of a Resource that cannot be reached.
var ErrUnreachable = errors.New("cannot be reached")

// State is what a resource knows about itself. Asking for it makes no call.
type State struct {
	Size, InUse, Idle int // seats; connections that runs have; connections that none has
	Waiting           int // messages and runs
	Problems          []Problem
}

// Problem is something that stops or slows the handlers of a resource.
type Problem struct {
	What  string // such as "cannot be reached"; it stays the same while the cause changes
	Cause string
	Since time.Time
}

// Seat is one message's share of a resource. The waiting room takes it before the run, so that a burst waits there and not in
// runs whose time goes by. One goroutine uses it at a time.
type Seat interface {
	// Enter asks what earlier runs have left. If the message may run, no other run can commit for it until Begin.
	Enter(ctx context.Context, v Visit) (Entry, error)
	// Begin precedes the run. Its journal is open by then.
	Begin()
	// Pending reports whether the run may have written something that is not committed.
	Pending() bool
	// Commit follows a run that has succeeded. outcome is what Entry will have if the message comes again; it may be nil. If
	// Commit fails, it returns how the run ends instead.
	Commit(outcome []byte) *abi.End
	// Leave undoes what is not committed, and frees the seat. It may be called twice.
	Leave()
}

// Undoer is a Seat that can serve another run of its message, which begins with Enter.
type Undoer interface {
	// Undo is Leave without freeing the seat.
	Undo()
}

// Transactional is a Seat that reports whether all writes of its run are committed together with the outcome.
type Transactional interface{ InTransaction() bool }

// Visit describes the run that a seat is for.
type Visit struct {
	Job     string
	Grant   drivers.Settings
	Timeout time.Duration
	Tally   drivers.Tally
	Durable bool
	// Key is the same for all deliveries and copies of a message. If it is nil, nothing remembers the run.
	Key []byte
	Origin
	// Copy tells the copies of a message apart, which a sender makes when it tries again.
	Copy int64
	// RollBack is for a trial, which has no Key: nothing that the run writes stays.
	RollBack bool
	// Watched is true if a person reads the bodies of the run's calls, although no tape has them.
	Watched bool
}

// Origin tells apart the messages that have one Visit.Key only because a restored broker has given its numbers again. An outcome is
// a JSON object with these fields among its own.
type Origin struct {
	// NumberedAt is drivers.Delivery.NumberedAt in Unix milliseconds, or 0. With 0, the key alone identifies the message.
	NumberedAt int64 `json:"numbered_at,omitempty"`
}

// Entry is what earlier runs of the message have left.
type Entry struct {
	Found   Found
	Outcome []byte // if it is Done
	Step    string // the last one that a durable run has committed; see Stepper
}

// Found says whether a message may run.
type Found int

// The cases.
const (
	Open      Found = iota // it may
	Done                   // a run has been committed
	Busy                   // another run is at work
	OtherCopy              // a durable run of another copy has committed a step, and is not done
)

// Holder is a Session that holds something from one call to the next.
type Holder interface {
	// Waits is called before the run waits for something else.
	Waits()
	// Ends is called when the guest has ended, and must not end the run. It may explain the end better. It reports whether
	// the instance can go on with what Run.Kept has.
	Ends(end *abi.End) (reusable bool)
}

// Deliverer is a Session whose calls return before their work is done outside.
type Deliverer interface {
	// Deliver is called when the guest has reported a success. It waits for that work, but not after Run.Context has ended.
	// Its error says what has not arrived, and the message is then retried.
	Deliver() error
}

// Stepper is the Session of a capability with Tentative calls. In a durable run, the ones between two other calls or long
// sleeps are a step. The journal stores the step, and then CommitStep commits it under a name, or ends the run. If a crash
// comes between, Entry.Step tells the next run whether the step stands.
type Stepper interface {
	// MidStep reports whether the guest is in the middle of something, so that CommitStep would end the run.
	MidStep() bool
	CommitStep(ctx context.Context, name string)
}
