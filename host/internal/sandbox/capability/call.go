package capability

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Call is what a guest asks of a capability.
type Call struct {
	Name   string // of the Op, or an HTTP method
	Target string // such as a URL, a key or a signal's name
	Header http.Header
	Body   []byte
	TTL    time.Duration // how long something is kept, or waited for
	Answer *Answer       // nil if the run ended before the answer came, or did not wait for it
}

// Same reports whether two calls ask for the same.
func (c *Call) Same(other *Call) bool {
	return c.Name == other.Name && c.Target == other.Target && c.TTL == other.TTL && bytes.Equal(c.Body, other.Body) &&
		maps.EqualFunc(c.Header, other.Header, slices.Equal[[]string])
}

// Answer is what a Call returned.
type Answer struct {
	At     int64 // when the guest got it, Unix nanoseconds
	Status int   // 400 or more: the other side did not do what it was asked for
	// Code is the other side's own name for such a failure, such as a SQLSTATE; it may be "".
	Code   string `json:",omitempty"`
	Header http.Header
	Body   []byte
	Error  string // "" if the call worked
	Kind   string // the text of the known error that Error wraps
}

// Exchange is a call on its way. When it is over, it has either an Answer or an Err.
type Exchange struct {
	Call
	Kind *Kind
	Op   *Op
	ID   uint32 // by which the guest waits for it
	Err  error
	Took time.Duration

	// Key is set if a durable run makes a call that may change something. If another run makes the same call, it has the
	// same key.
	Key string
	// Copied may be nil. Body is the guest's memory, which stands still until Do calls Copied or returns.
	Copied func()
	// Reserve must agree before Do takes that many more bytes for a large body. Held is their sum, until Run.Release.
	Reserve func(size int) bool
	Held    uint64
	// Expired is set by Do if the other side refused credentials. It has their values, so that a durable run can find the
	// earlier answer that they came from.
	Expired []string
	// Own is what Admit leaves for Do. No tape has it.
	Own any
	// Quick is set by Admit if this call of a Concurrent Op will not wait. It is then over when the guest goes on.
	Quick bool
	// Cut is set by Fill if the answer did not fit. The guest then asks again.
	Cut bool
}

// ErrNoMemory is the error of a call after Reserve has refused. The guest never gets it, because the run is interrupted.
var ErrNoMemory = errors.New("the host has no memory for the call")

// Keep is Reserve for memory that outlasts the call. It counts until Run.Drop or the end of the run.
func (x *Exchange) Keep(size int) error {
	held := x.Held
	if x.Reserve != nil && !x.Reserve(size) {
		return ErrNoMemory
	}
	x.Held = held
	return nil
}

// Send is a message that a run has asked the host to send.
type Send struct {
	Queue string
	// Delay counts from the time when the message leaves.
	Delay time.Duration
	// Message has no id and no NotBefore yet.
	Message drivers.Message
	Timing  Timing `json:",omitempty"`
}

// Timing says when a message leaves.
type Timing string

// The timings.
const (
	AtEnd   Timing = ""      // after the run, if that succeeds
	AtFlush Timing = "flush" // with the run's next flush, or else as with AtEnd
	Sent    Timing = "sent"  // it has left
	GivenUp Timing = "given up"
)

// Waits reports whether the host still has to send the message.
func (s Send) Waits() bool { return s.Timing == AtEnd || s.Timing == AtFlush }

// Milliseconds converts a guest's time. One that a Duration cannot hold becomes the longest or the shortest.
func Milliseconds(ms int64) time.Duration {
	const maximum = math.MaxInt64 / int64(time.Millisecond)
	if ms > maximum {
		return math.MaxInt64
	}
	return time.Duration(max(ms, -maximum)) * time.Millisecond
}

// HeaderLines returns all headers as `Name: value` lines, ordered by name.
func HeaderLines(h http.Header) string {
	names := slices.AppendSeq(make([]string, 0, 32), maps.Keys(h))
	slices.Sort(names)
	b := make([]byte, 0, 512)
	for _, name := range names {
		for _, value := range h[name] {
			b = append(append(b, name...), ": "...)
			b = append(append(b, value...), '\n')
		}
	}
	return string(b)
}

// Fill copies as much of an exchange's answer as fits. It returns the answer's full size, or the error's code.
func (x *Exchange) Fill(dst []byte) int32 {
	if x.Err != nil {
		return x.Kind.Known(x.Err).Code
	}
	x.Cut = copy(dst, x.Answer.Body) < len(x.Answer.Body)
	return int32(min(len(x.Answer.Body), math.MaxInt32))
}
