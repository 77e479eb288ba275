package tape

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Journal stores what the runs of one message did. A run with a journal is durable: it repeats the earlier runs without
// calling anything outside, and continues where the last run was cut off. Only the run's goroutine calls the methods.
type Journal interface {
	// Past returns what earlier runs did. The last step is the start of this run.
	Past() []Step
	// Add notes a step of this run. If soon is true, it is stored at once, but Add does not wait for that.
	Add(s Step, soon bool)
	// Sync waits until all steps are stored. The error is ErrTaken or ErrJournalFull if trying again is useless.
	Sync(ctx context.Context) error
	// Signal returns the payload of a signal. The error is drivers.ErrNotFound if it has not been sent, and ErrBadSignal
	// if trying again is useless.
	Signal(ctx context.Context, name string) ([]byte, error)
}

// Errors of a Journal.
var (
	ErrTaken       = errors.New("another worker has this message")
	ErrJournalFull = errors.New("the message's journal is full")
	ErrBadSignal   = errors.New("a signal cannot be read")
	// ErrOtherKey may come with ErrBadSignal. A host with other keys can then go on.
	ErrOtherKey = errors.New("it was encrypted with another key (store.key, or journal.key in the data directory)")
)

// Step is something that a durable run did or learned. Apart from Read and Commit, exactly one field is set. Older
// versions of the host refuse unknown kinds of steps, but ignore unknown fields inside a known kind.
type Step struct {
	Run     *RunStart    `json:"run,omitempty"`
	Call    *StepCall    `json:"call,omitempty"`
	Answer  *StepAnswer  `json:"answer,omitempty"`
	Wait    *Wait        `json:"wait,omitempty"`
	Sleep   *Sleep       `json:"sleep,omitempty"`
	Tick    *Tick        `json:"tick,omitempty"`
	Refused *RefusedSend `json:"refused,omitempty"`
	Verdict *Verdict     `json:"verdict,omitempty"` // written only for handlers that older versions of the host cannot run

	// Read has the settings that the run has read since its last call or sleep.
	Read *Settings `json:"read,omitempty"`
	// Commit, if set, is the name of a database commit. The step counts only if that commit has happened.
	Commit string `json:"commit,omitempty"`
}

// RunStart records the start of one run of the message. Times are Unix nanoseconds.
type RunStart struct {
	// Origin is the seed with which the module must start, if that does not follow from the key of the journal. It must be the
	// first field, and Digest the second; see package journalcrypt.
	Origin       []byte `json:",omitempty"`
	Digest       string // the digest of the module
	At, Deadline int64
	Tally        drivers.Tally
	MaxAttempts  int
	// Secrets is a fingerprint of the handler's secrets, which changes if any secret does. It is "" if the secrets are
	// not known.
	Secrets string `json:",omitempty"`
	// SecretNames is a fingerprint that changes only if a secret was added or removed.
	SecretNames string `json:",omitempty"`
	// Expired are the calls whose answers had credentials that were refused later.
	Expired []int `json:",omitempty"`
	// Strict is true for the last try after a run has diverged from the earlier runs. A strict run gets no new
	// credentials.
	Strict bool `json:",omitempty"`
	// Owner identifies the run's message. Older versions of the host leave it out.
	Owner *Owner `json:",omitempty"`

	// Only the message's first run has the following fields. Later runs get the same values.
	Seed       []byte    `json:",omitempty"` // the seed of the random numbers
	State      []byte    `json:",omitempty"`
	EnqueuedAt time.Time `json:",omitzero"`
	// Reseeded is true if the run began with a memory image, and got its own random numbers in place of those that packages
	// had taken during the module's start. If Reseeded is false, the run keeps the image's, or starts an instance of its own.
	Reseeded bool   `json:",omitempty"`
	Mark     string `json:",omitempty"` // see Record
}

// Owner tells a message from others with the same id and payload.
type Owner struct {
	Job    string `json:",omitempty"`
	Ticket string `json:",omitempty"` // the message's ticket, or the mark of a follow-up message
	// Series and Number are the message's drivers.Order. If Series is "", Number is the message's time in nanoseconds.
	Series string `json:",omitempty"`
	Number uint64
}

// Sleep is a sleep for which the run ended. The next run begins when it is over.
type Sleep struct{ Until int64 }

// StepCall is a call without its body. Calls are numbered from 0.
type StepCall struct {
	Name, Target string // both without secrets
	Sum          callSum
	Write        bool  // true if the call may change something
	At           int64 `json:",omitempty"` // the guest's clock, for a call that waits
}

// StepAnswer is what a call returned. Header has lines like those of an HTTP response, because JSON has no place for
// bytes that are not UTF-8.
type StepAnswer struct {
	Call        int
	At          int64
	Status      int    `json:",omitempty"`
	Header      []byte `json:",omitempty"`
	Body        []byte `json:",omitempty"`
	Error, Kind string `json:",omitempty"`
	Expired     []int  `json:",omitempty"` // see RunStart
}

// Worked reports whether the call did what it was asked for.
func (a *StepAnswer) Worked() bool { return a.Error == "" && a.Status < http.StatusBadRequest }

// TimedOut reports whether the host or the guest stopped waiting for the answer to a request.
func (a *StepAnswer) TimedOut() bool {
	return a.Kind == capability.ErrTimedOut.Error() || a.Error == capability.ErrLeft.Error()
}

// NoSignal reports whether a wait ended without its signal.
func (a *StepAnswer) NoSignal() bool { return a.Kind == capability.ErrNotInTime.Error() }

// callSum identifies a call by all that it asks for, except for headers: they may hold a secret that was renewed.
type callSum [16]byte

func (s callSum) MarshalText() ([]byte, error) { return []byte(hex.EncodeToString(s[:])), nil }

func (s *callSum) UnmarshalText(text []byte) error {
	n, err := hex.Decode(s[:], text[:min(len(text), 2*len(s))])
	if err == nil && n != len(s) {
		err = errors.New("too short")
	}
	return err
}

func sumOf(o *capability.Call) (s callSum) {
	h := sha256.New()
	for _, part := range [][]byte{[]byte(o.Name), []byte(o.Target), o.Body, binary.AppendVarint(nil, int64(o.TTL))} {
		h.Write(binary.AppendUvarint(nil, uint64(len(part))))
		h.Write(part)
	}
	copy(s[:], h.Sum(nil))
	return s
}

// String describes the call for error texts. It leaves out the query, in which an older version of the host may have
// stored a secret.
func (s *StepCall) String() string {
	return fmt.Sprintf("%s %s [%x]", s.Name, withoutQuery(s.Target), s.Sum[:4])
}

func withoutQuery(target string) string {
	before, _, _ := strings.Cut(target, "?")
	return before
}

func stepAnswer(call int, a *capability.Answer) *StepAnswer {
	return &StepAnswer{Call: call, At: a.At, Status: a.Status, Header: []byte(capability.HeaderLines(a.Header)), Body: a.Body, Error: a.Error, Kind: a.Kind}
}

func (a *StepAnswer) answer() *capability.Answer {
	h := http.Header{}
	for line := range strings.Lines(string(a.Header)) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		h[name] = append(h[name], value)
	}
	return &capability.Answer{At: a.At, Status: a.Status, Header: h, Body: a.Body, Error: a.Error, Kind: a.Kind}
}
