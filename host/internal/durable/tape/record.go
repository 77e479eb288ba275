package tape

import (
	crand "crypto/rand"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/capability"
)

// Record is what one run was given, what the outside answered, and how the run ended. A run that is replayed from it
// finds the same time, random numbers and answers, and calls nothing outside. Times are Unix nanoseconds.
type Record struct {
	ID, Job, Queue string
	Digest         string // of the module
	Tally          drivers.Tally
	MaxAttempts    int
	EnqueuedAt     time.Time
	Headers        drivers.Header
	Payload        []byte
	State          []byte // left by an earlier run
	Mark           string `json:",omitempty"` // tells the message from others with its id and payload

	Start           Origin // of the memory that the run began with
	Seed            []byte // of the random numbers
	Reseeded        bool   `json:",omitempty"` // see RunStart
	Began, Deadline int64
	KV              bool // the handler had a bucket

	Calls   []capability.Call // in the order in which the guest made them
	Waits   []Wait
	Ticks   []Tick
	Refused []RefusedSend

	// Only the records of durable runs have these. Such a record begins with the message's first run.
	Resumes []Resume        `json:",omitempty"`
	Sleeps  []time.Duration `json:",omitempty"` // of a minute or more
	Reads   []string        `json:"-"`          // Options.Reads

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

// Origin is what an instance finds while it starts. Two instances of a module with the same origin have the same
// memory, in every process.
type Origin struct {
	Seed []byte // of the random numbers
	Time int64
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
	Ready []uint32 // ids of requests
	Due   bool     // the time to wait was over
	// Relayed is true if the guest has waited for a call that is not noted.
	Relayed bool `json:",omitempty"`
}

// Tick says that the guest's clock moved because it had fallen behind while the guest computed.
type Tick struct {
	At     int64
	Events int // how many answers and waits came before
	Reads  int // how often the clock was read since the last of them
}

// RefusedSend is a message that its queue would not accept.
type RefusedSend struct {
	Send        int // counts from 0
	Error, Kind string
}

// Resume says that one of a message's runs began here.
type Resume struct {
	Calls, Events int // how many came before; see Tick
	At, Deadline  int64
	Tally         drivers.Tally
	MaxAttempts   int
}

// MaxRecord is the size of the largest record, in bytes of payload, calls and results. A larger one is incomplete.
const MaxRecord = capability.MaxRecord
