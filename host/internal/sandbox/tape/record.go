package tape

import (
	"context"
	crand "crypto/rand"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Record is what one run was given, what the outside answered, and how the run ended. A run that is replayed from it
// finds the same time, random numbers and answers, and calls nothing outside. Times are Unix nanoseconds.
type Record struct {
	ID, Job, Queue string
	Digest         string // the digest of the module
	Tally          drivers.Tally
	MaxAttempts    int
	EnqueuedAt     time.Time
	Headers        drivers.Header
	Payload        []byte
	State          []byte // the state that an earlier run has left
	Mark           string `json:",omitempty"` // tells the message from others with its id and payload
	QueueARN       string `json:",omitempty"`
	Subject        string `json:",omitempty"` // where the message came from; "" stands for Job

	Start           Origin // the origin of the memory that the run began with
	Seed            []byte // the seed of the random numbers
	Reseeded        bool   `json:",omitempty"` // see RunStart
	Began, Deadline int64
	KV              bool // true if the handler had a key-value bucket

	Calls   []capability.Call // in the order in which the guest made them
	Waits   []Wait
	Ticks   []Tick
	Refused []RefusedSend

	// Only the records of durable runs have the following fields. Such a record begins with the message's first run.
	Resumes []Resume        `json:",omitempty"`
	Sleeps  []time.Duration `json:",omitempty"` // the sleeps of a minute or more
	Reads   []string        `json:"-"`          // a copy of Options.Reads

	End          abi.End
	Output       []byte
	NewState     []byte
	StateWritten bool
	Sends        []capability.Send

	// Incomplete says why the run cannot be replayed; "" if it can.
	Incomplete string

	size int
}

// Size returns about how many bytes the record takes.
func (r *Record) Size() int { return r.size }

// Origin is the random seed and the time that an instance sees while it starts. Two instances of a module with the same
// origin have the same memory, in every process.
type Origin struct {
	Seed []byte // the seed of the random numbers
	Time int64
}

// DurableOrigin returns the origin of a durable handler's module, or nil for no seed. Its clock shows 2026-01-01 while it starts.
func DurableOrigin(seed []byte) *Origin {
	if seed == nil {
		return nil
	}
	return &Origin{Seed: seed, Time: 1_767_225_600_000_000_000}
}

type originKey struct{}

// WithOrigin returns a context for loading a module that must start with this origin, in place of its usual one.
func WithOrigin(ctx context.Context, o *Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// OriginIn returns the origin that was given to WithOrigin, or nil.
func OriginIn(ctx context.Context) *Origin {
	o, _ := ctx.Value(originKey{}).(*Origin)
	return o
}

// NewOrigin returns an Origin with new random numbers and the current time.
func NewOrigin() *Origin {
	return &Origin{Seed: newSeed(), Time: time.Now().UnixNano()}
}

func newSeed() []byte {
	seed := make([]byte, 32)
	crand.Read(seed) // never fails
	return seed
}

// Wait is what the guest learned when it asked which of its requests have an answer.
type Wait struct {
	At    int64
	Ready []uint32 // the ids of the calls that had an answer
	Due   bool     // true if the guest's timer ended the wait
	// Relayed is true if the guest has also waited for a call that tapes do not record.
	Relayed bool `json:",omitempty"`
}

// Tick records that the guest's clock has jumped forward, because it had fallen behind the real time while the guest
// computed.
type Tick struct {
	At     int64
	Events int // how many answers and waits came before
	Reads  int // how often the clock was read since the last answer or wait
}

// RefusedSend records that a queue would not accept a message which the guest wanted to send.
type RefusedSend struct {
	Send        int // the index of the send within the run
	Error, Kind string
}

// Resume marks the point in a record at which one of the message's runs began.
type Resume struct {
	Calls, Events int // how many calls, and how many answers and waits, came before
	At, Deadline  int64
	Tally         drivers.Tally
	MaxAttempts   int
}

// MaxRecord is the size of the largest record, in bytes of payload, calls and results. A larger one is incomplete.
const MaxRecord = capability.MaxRecord
