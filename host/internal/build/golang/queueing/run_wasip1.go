//go:build wasip1

package queueing

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"strconv"
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Run is one attempt at a message.
type Run struct {
	*guesthand.Message
	OwnQueue string // the library's name for the queue
	Past     Past
	locked   []Job // its unique follow-ups
}

// Job returns the job that the message names. Message.Job is the handler to which the queue has routed it.
func (r *Run) Job() string {
	return cmp.Or(r.Header("Guesthand-Job"), r.Header("ce-type"), r.Message.Job())
}

// Past is the message's state.
type Past struct {
	Error    string          `json:",omitempty"` // the latest
	FailedAt time.Time       `json:",omitzero"`
	Metadata json.RawMessage `json:",omitempty"` // what a job of River has added
	Returned []int           `json:",omitempty"` // the latest attempts whose follow-ups have left
}

// The bounds of Past, which must fit the host's 4 KiB.
const (
	maxError    = 512
	maxReturned = 64
)

// Current is nil between messages.
var Current *Run

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	r := &Run{Message: m}
	awaitServer(r.Job())
	if len(servers) == 0 {
		log.Fatal("the program has stopped its River client or asynq server") // the host starts another instance
	}
	// These jobs expect no refusals, and what they have enqueued stays if they fail.
	for _, notice := range []string{"run_strict", "run_keep_sends"} {
		if _, err := guesthand.Call(notice, "", nil, 0); err != nil {
			return err
		}
	}
	server := serverFor(m.Queue(), r.Job())
	r.OwnQueue, _ = ownName(server, m.Queue())
	if state := m.State(); len(state) > 0 {
		if err := json.Unmarshal(state, &r.Past); err != nil {
			return guesthand.Permanent(fmt.Errorf("the message has the state of another handler: %w", err))
		}
	}
	Current = r
	defer func() { Current = nil }()
	outcome := server.Work(r)
	r.settleLocks(outcome == nil || !InTransaction()) // a rollback drops the follow-ups
	if outcome == nil {
		return nil
	}
	if err := r.save(); err != nil {
		return guesthand.Permanent(fmt.Errorf("%v; the job's metadata is over the 4 KiB that a message keeps: %w", outcome, err))
	}
	return outcome
}

func (r *Run) save() error {
	returned := append(r.Past.Returned, r.Attempt())
	r.Past.Returned = returned[max(0, len(returned)-maxReturned):]
	state, err := json.Marshal(r.Past)
	if err != nil {
		return err
	}
	return r.SetState(state)
}

// NoteError keeps the beginning of an error for the next attempt.
func (r *Run) NoteError(text string) {
	r.Past.Error = strings.ToValidUTF8(text[:min(len(text), maxError)], "")
	r.Past.FailedAt = time.Now()
}

// Options decodes what Job.Options had. A message of another producer leaves v as it is.
func (r *Run) Options(v any) error {
	text := r.Header(optionsHeader)
	if text == "" {
		return nil
	}
	if err := json.Unmarshal([]byte(text), v); err != nil {
		return guesthand.Permanent(fmt.Errorf("header %s: %w", optionsHeader, err))
	}
	return nil
}

// Attempts returns how often the job may fail. usual applies if the producer has set no limit.
func (r *Run) Attempts(usual int) int {
	if own, err := strconv.Atoi(r.Header(attemptsHeader)); err == nil && own > 0 {
		usual = own
	}
	if limit := r.MaxAttempts(); limit > 0 {
		return min(limit, usual)
	}
	return usual
}

// Context ends shortly before the handler's timeout, so that the job can return before the host ends the instance.
func (r *Run) Context(parent context.Context) (context.Context, context.CancelFunc) {
	left := time.Until(r.Deadline())
	return context.WithTimeout(parent, left-min(left/10, time.Second))
}

// Until returns a delay for an outcome. The host would replace 0 by its own backoff.
func Until(t time.Time) time.Duration { return max(time.Until(t), time.Millisecond) }

// InTransaction reports whether there is a message whose writes commit with its outcome.
func InTransaction() bool {
	phase, _ := guesthand.Attribute("worker")
	return phase == "transaction"
}
