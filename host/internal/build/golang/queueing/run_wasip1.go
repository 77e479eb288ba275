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
	reserved []string // the tokens of the unique jobs that leave with this run
	held     []*Held
}

// Job returns the job name that the message carries. In contrast, Message.Job names the handler to which the queue has
// routed the message.
func (r *Run) Job() string {
	return cmp.Or(r.Header("Guesthand-Job"), r.Header("ce-type"), r.Message.Job())
}

// Past is what a message remembers of its earlier attempts. It is stored as the message's state.
type Past struct {
	Error    string          `json:",omitempty"` // the latest attempt's error
	FailedAt time.Time       `json:",omitzero"`
	Metadata json.RawMessage `json:",omitempty"` // the metadata that a River job has added
	Returned []int           `json:",omitempty"` // the attempts whose jobs were sent, as modules of earlier releases note them
}

// maxError keeps Past within the 4 KiB that the host allows for a message's state.
const maxError = 512

// Current is the run in progress. It is nil between messages.
var Current *Run

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	r := &Run{Message: m}
	awaitServer(r.Job())
	if len(servers) == 0 {
		log.Fatal("the program has stopped its River client or asynq server") // the host starts another instance
	}
	// Jobs of River and asynq do not expect the host to refuse a call, so a refusal must fail the run. And in both
	// libraries, the jobs that a job has enqueued stay enqueued even if that job fails.
	for _, notice := range []string{"run_strict", "run_keep_sends"} {
		if _, err := guesthand.Call(notice, "", nil, 0); err != nil {
			return err
		}
	}
	server := serverFor(m.Queue(), r.Job())
	r.OwnQueue, _ = ownName(server, m.Queue())
	state := m.State()
	if len(state) > 0 {
		if err := json.Unmarshal(state, &r.Past); err != nil {
			return guesthand.Permanent(fmt.Errorf("the message has the state of another handler: %w", err))
		}
	}
	Current = r
	defer func() { Current = nil }()
	outcome := server.Work(r)
	for _, token := range r.reserved {
		delete(reserved, token)
	}
	if outcome == nil {
		if InTransaction() {
			r.shortenLocks()
		}
		return nil
	}
	if err := r.save(); err != nil {
		return guesthand.Permanent(fmt.Errorf("%v; the job's metadata is over the 4 KiB that a message keeps: %w", outcome, err))
	}
	return outcome
}

func (r *Run) save() error {
	state, err := json.Marshal(r.Past)
	if err != nil {
		return err
	}
	return r.SetState(state)
}

// NoteError stores the beginning of an error's text, so that the next attempt can see it.
func (r *Run) NoteError(text string) {
	r.Past.Error = strings.ToValidUTF8(text[:min(len(text), maxError)], "")
	r.Past.FailedAt = time.Now()
}

// Options decodes into v the options that the sender has set in Job.Options. For a message from another kind of producer, v
// stays unchanged.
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

// Attempts returns how often the job may fail. The argument usual is the default for a producer that has set no limit.
func (r *Run) Attempts(usual int) int {
	if own, err := strconv.Atoi(r.Header(attemptsHeader)); err == nil && own > 0 {
		usual = own
	}
	limit := r.MaxAttempts()
	if limit > 0 {
		return min(limit, usual)
	}
	return usual
}

// Context returns a context that ends shortly before the handler's timeout, so that the job can return before the host ends
// the instance.
func (r *Run) Context(parent context.Context) (context.Context, context.CancelFunc) {
	left := time.Until(r.Deadline())
	return context.WithTimeout(parent, left-min(left/10, time.Second))
}

// Until returns the time until t as the delay of an outcome. The delay is never 0, because the host would replace 0 with its
// own backoff.
func Until(t time.Time) time.Duration { return max(time.Until(t), time.Millisecond) }

// InTransaction reports whether a message is running whose database writes the host commits together with the message's
// outcome.
func InTransaction() bool {
	phase, _ := guesthand.Attribute("worker")
	return phase == "transaction"
}
