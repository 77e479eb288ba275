package engine

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/egress"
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

	Start           Origin // of the memory that the run began with
	Seed            []byte // of the random numbers
	Began, Deadline int64
	KV              bool // the handler had a bucket

	Calls   []OutsideCall // in the order in which the guest made them
	Waits   []Wait
	Ticks   []Tick
	Refused []RefusedSend

	End          abi.End
	Output       []byte
	NewState     []byte
	StateWritten bool
	Sends        []Send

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

// OutsideCall is an HTTP request, an operation on the bucket, or a wait for a signal.
type OutsideCall struct {
	Name   string // the HTTP method, or kv_get, kv_put, kv_create, kv_delete or signal_await
	Target string // the URL, the key or the signal's name
	Header http.Header
	Body   []byte // or the value
	TTL    time.Duration
	Answer *Answer // nil if the run ended before the answer came, or did not wait for it
}

// Answer is what an OutsideCall returned.
type Answer struct {
	At     int64 // when the guest got it
	Status int
	Header http.Header
	Body   []byte
	Error  string // "" if the call worked
	Kind   string // the text of the error in outsideErrors that Error wraps
}

// Wait is what the guest learned when it asked which of its requests have an answer.
type Wait struct {
	At    int64
	Ready []uint32 // ids of requests
	Due   bool     // the time to wait was over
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

// MaxRecord is the size of the largest record, in bytes of payload, calls and results. A larger one is incomplete.
const MaxRecord = 4 << 20

// Input returns the message of the record, to be replayed.
func (r *Record) Input() Input {
	return Input{ID: r.ID, Job: r.Job, Queue: r.Queue, Tally: r.Tally, MaxAttempts: r.MaxAttempts, EnqueuedAt: r.EnqueuedAt,
		Headers: r.Headers, Payload: r.Payload, State: r.State, Replay: r}
}

// outsideErrors are the errors that guests can tell apart.
var outsideErrors = []error{
	egress.ErrNotGranted, egress.ErrTooLarge, egress.ErrUnavailable, egress.ErrMalformed, egress.ErrTimedOut,
	drivers.ErrNotFound, drivers.ErrExists, drivers.ErrQuota, drivers.ErrTooLarge, drivers.ErrInvalid, drivers.ErrUnsupported,
	context.DeadlineExceeded, errNoSignal,
}

// recordedError is an error from a record. It has the text and the kind of the original.
type recordedError struct {
	text string
	kind error
}

func (e recordedError) Error() string { return e.text }
func (e recordedError) Unwrap() error { return e.kind }

func describeError(err error) (text, kind string) {
	if err == nil {
		return "", ""
	}
	for _, known := range outsideErrors {
		if errors.Is(err, known) {
			return err.Error(), known.Error()
		}
	}
	return err.Error(), ""
}

func errorFrom(text, kind string) error {
	if text == "" {
		return nil
	}
	for _, known := range outsideErrors {
		if known.Error() == kind {
			return recordedError{text, known}
		}
	}
	return recordedError{text, nil}
}
