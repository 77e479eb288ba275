//go:build !wasip1

// Package guesthandtest runs messages through a handler in an ordinary Go test, without a host and without
// WebAssembly:
//
//	func TestBusy(t *testing.T) {
//		got := guesthandtest.Run(handle, guesthandtest.Message{Payload: []byte("busy")})
//		if got.Outcome != "retry-after" || got.Delay != 30*time.Second {
//			t.Errorf("%+v", got)
//		}
//	}
//
// The outcomes are those of a real host. What a module cannot do is not tested: the handler runs with the memory,
// files and sockets of your machine, and its deadline does not stop it. [Samples] runs the samples of `guesthand test`.
//
// There is no database. The functions of guestsql return an error that says so, and a driver connects to the server that
// its URL names. `guesthand test` runs the module on the real database, and rolls back.
package guesthandtest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Message is a message, and what the host's configuration allows its handler. The zero value is an empty payload and no
// permissions.
type Message struct {
	Payload        []byte
	ID, Job, Queue string
	Subject        string // Job if it is ""
	Header         map[string][]string
	// Attempt is the number of the run. If it is 0, it follows from the counts of earlier runs.
	Attempt                                 int
	Failures, Delays, Stalls, Interruptions int
	MaxAttempts                             int
	EnqueuedAt                              time.Time
	Timeout                                 time.Duration // until the deadline; 30 s if it is 0
	State                                   []byte        // left by an earlier run

	Config, Secrets, Sections map[string]string

	// HTTP answers the requests of the handler: those of the SDK, and those of every http.Transport. If it panics with
	// http.ErrAbortHandler, there is no response. If HTTP is nil, the SDK's requests are not granted, and those of net/http are
	// real. One that does not go to loopback then gets a warning, or is refused if the working directory or a folder above it
	// has the file .guesthand-no-network.
	HTTP http.Handler
	// KV has the stored values. They never expire. The run changes the map. If it is nil, values are not granted.
	KV map[string]string
	// Send lists the queues to which the handler may send messages, each as QUEUE or QUEUE/JOB.
	Send []string
	// Signals has the payloads of signals by name. A wait for any other signal times out at once.
	Signals map[string]string
	// Call answers guesthand.Call, except for the names that KV, Send and Signals stand for. Its error may wrap a
	// guesthand.HostError. If it is nil, those other calls are not granted.
	Call func(name, target string, body []byte) ([]byte, error)
	// Members makes the message the closing one of a cohort with these members, unless its Header names a cohort already. An
	// empty Payload then becomes the cohort's counts. A Number of 0 stands for the index, and an empty State for succeeded.
	Members []guesthand.Member
}

// Result is how a run ended.
type Result struct {
	Outcome string // success, retry, retry-after, delay, permanent, reject or pause
	Delay   time.Duration
	Error   string
	Output  string               // what the handler wrote
	State   []byte               // what the next run of the message gets
	Sends   []guesthand.Outgoing // the host sends them only after a success
	SentNow []guesthand.Outgoing // the messages of SendNow, which leave whatever the outcome is
	Log     []string             // lines such as "INFO greeting Ada"
	Stack   string               // of a panic
	// Mismatch is what a sample expected instead of this run, or "".
	Mismatch string
}

// export puts values into the environment, except those that it cannot hold, as in a host.
func export(values map[string]string) (undo func()) {
	before := map[string]*string{}
	for name, value := range values {
		before[name] = nil
		if old, ok := os.LookupEnv(name); ok {
			before[name] = &old
		}
		if os.Setenv(name, value) != nil {
			delete(before, name)
		}
	}
	return func() {
		for name, old := range before { // neither can fail for a name that was set
			if old == nil {
				os.Unsetenv(name)
			} else {
				os.Setenv(name, *old)
			}
		}
	}
}

// running is held during a run, because the SDK knows only one host.
var running sync.Mutex

// Run passes a message to a handler and returns how the run ended. A panic of the handler is a retry, as in a host.
// Runs in parallel tests wait for each other.
func Run(handle func(*guesthand.Message) error, m Message) Result { return (&host{m: m}).run(handle) }

func (h *host) run(handle func(*guesthand.Message) error) (r Result) {
	h.closeCohort()
	m := h.m
	running.Lock()
	defer running.Unlock()
	defer export(m.Secrets)()
	defer export(m.Config)()
	defer divert(h)()
	h.deadline, h.state = time.Now().Add(cmp.Or(m.Timeout, 30*time.Second)), m.State
	defer func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if p := recover(); p != nil {
			r.Outcome, h.failure = "retry", fmt.Sprintf("panic: %v%s", p, place())
			h.state, r.Stack = m.State, string(debug.Stack())
		}
		if h.refusal != "" && strings.Contains(h.failure, guesthand.ErrNotGranted.Error()) {
			h.failure += " (" + h.refusal + ")"
		}
		r.Error, r.Output, r.State, r.Sends, r.Log = h.failure, h.output.String(), h.state, h.sends, h.log
		r.SentNow = h.sentNow
	}()
	code, delay := guesthand.RunOn(h, handle)
	r.Outcome, r.Delay = h.decode(code, delay)
	return r
}

var outcomes = map[guesthand.Code]string{0: "success", 1: "retry", 10: "retry-after", 11: "delay", 12: "permanent",
	13: "reject", 14: "pause"}

const maxDelay = 365 * 24 * time.Hour

// decode returns the outcome as a host understands it.
func (h *host) decode(code guesthand.Code, delay time.Duration) (string, time.Duration) {
	word := outcomes[code]
	switch {
	case word != "retry-after" && word != "delay" && word != "pause":
		return word, 0
	case delay > maxDelay:
		h.failure = fmt.Sprintf("%s of %d ms is over the limit of 365 days: %s", word, delay.Milliseconds(), h.failure)
		return "retry", 0
	}
	return word, max(0, delay)
}

// place returns where the handler panicked.
func place() string {
	callers := make([]uintptr, 64)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	panicked := false
	for {
		f, more := frames.Next()
		if panicked && !strings.HasPrefix(f.Function, "runtime.") {
			return fmt.Sprintf(" at %s (%s:%d)", f.Function[strings.LastIndexByte(f.Function, '/')+1:],
				f.File[strings.LastIndexByte(f.File, '/')+1:], f.Line)
		}
		panicked = panicked || f.Function == "runtime.gopanic"
		if !more {
			return ""
		}
	}
}

// host implements guesthand.Host for one run.
type host struct {
	m        Message
	deadline time.Time
	sample   *sample // may be nil
	members  []member
	warned   sync.Map // the origins of real requests

	mu      sync.Mutex // goroutines of the handler may call the host at the same time
	output  bytes.Buffer
	failure string
	refusal string
	state   []byte
	sends   []guesthand.Outgoing
	sentNow []guesthand.Outgoing
	log     []string
}

func (h *host) Payload() []byte { return h.m.Payload }

func (h *host) Attribute(name string) (value string, ok bool) {
	m := &h.m
	kind, key, named := strings.Cut(name, ".")
	if named {
		switch kind {
		case "header":
			return h.header(key)
		case "config", "secret", "section":
			value, ok = map[string]map[string]string{"config": m.Config, "secret": m.Secrets, "section": m.Sections}[kind][key]
			return value, ok
		}
		return "", false
	}
	earlier := m.Failures + m.Delays + m.Stalls + m.Interruptions
	numbers := map[string]int64{"attempt": int64(cmp.Or(m.Attempt, 1+earlier)), "failures": int64(m.Failures),
		"delays": int64(m.Delays), "stalls": int64(m.Stalls), "interruptions": int64(m.Interruptions),
		"max_attempts": int64(m.MaxAttempts), "deadline": h.deadline.UnixMilli(), "enqueued_at": 0}
	if !m.EnqueuedAt.IsZero() {
		numbers["enqueued_at"] = m.EnqueuedAt.UnixMilli()
	}
	if n, ok := numbers[name]; ok {
		return strconv.FormatInt(n, 10), true
	}
	switch name {
	case "id":
		return m.ID, true
	case "job":
		return m.Job, true
	case "subject":
		return cmp.Or(m.Subject, m.Job), true
	case "queue":
		return m.Queue, true
	case "headers":
		return strings.Join(slices.Sorted(maps.Keys(m.Header)), "\n"), true
	case "traceparent":
		return h.header(name)
	}
	return "", false
}

func (h *host) header(name string) (value string, ok bool) {
	for n, values := range h.m.Header {
		if strings.EqualFold(n, name) && len(values) > 0 {
			return values[0], true
		}
	}
	return "", false
}

const (
	maxResult = 1 << 20 // the default of a handler's key result
	maxState  = 4 << 10
)

func (h *host) WriteResult(b []byte) int32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.output.Len()+len(b) > maxResult {
		return int32(guesthand.ErrTooLarge)
	}
	h.output.Write(b)
	return 0
}

func (h *host) WriteError(text string) { h.failure = text }

func (h *host) Log(level guesthand.Level, text string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	word := map[guesthand.Level]string{guesthand.LevelDebug: "DEBUG", guesthand.LevelInfo: "INFO",
		guesthand.LevelWarn: "WARN", guesthand.LevelError: "ERROR"}[level]
	h.log = append(h.log, word+" "+text)
}

func (h *host) Remaining() time.Duration { return time.Until(h.deadline) }

func (h *host) State() []byte { return h.state }

func (h *host) SetState(b []byte) int32 {
	if len(b) > maxState {
		return int32(guesthand.ErrTooLarge)
	}
	h.state = bytes.Clone(b)
	return 0
}

// parse splits a first line from the `Name: value` lines that follow it.
func parse(head string) (first string, h http.Header) {
	first, rest, _ := strings.Cut(head, "\n")
	h = http.Header{}
	for line := range strings.Lines(rest) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		h[name] = append(h[name], value)
	}
	return first, h
}

// checkKey returns 0, or why the host refuses a key.
func (h *host) checkKey(key string) int32 {
	switch {
	case h.m.KV == nil:
		return int32(guesthand.ErrNotGranted)
	case key == "" || len(key) > 256:
		return int32(guesthand.ErrMalformed)
	}
	return 0
}

func (h *host) KVGet(key string) (value []byte, n int32) {
	if value, n, ok := h.sample.listed("kv_get", key, nil); ok {
		return value, n
	}
	if n := h.checkKey(key); n < 0 {
		return nil, n
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	text, ok := h.m.KV[key]
	if !ok {
		return nil, int32(guesthand.ErrAbsent)
	}
	return []byte(text), 0
}

func (h *host) KVPut(key string, value []byte, ttl time.Duration, create bool) int32 {
	if ttl < 0 {
		return int32(guesthand.ErrMalformed)
	}
	if _, n, ok := h.sample.listed(map[bool]string{false: "kv_put", true: "kv_create"}[create], key, value); ok {
		if create && n == int32(guesthand.ErrAbsent) {
			return 1
		}
		return n
	}
	if n := h.checkKey(key); n < 0 {
		return n
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, exists := h.m.KV[key]; create && exists {
		return 1
	}
	h.m.KV[key] = string(value)
	return 0
}

func (h *host) KVDelete(key string) int32 {
	if _, n, ok := h.sample.listed("kv_delete", key, nil); ok {
		return n
	}
	if _, n := h.KVGet(key); n < 0 {
		return n
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.m.KV, key)
	return 0
}

func (h *host) Signal(name string) (payload string, ok bool) {
	if answer, n, listed := h.sample.listed("signal_await", name, nil); listed {
		return string(answer), n == 0
	}
	payload, ok = h.m.Signals[name]
	return payload, ok
}

func (h *host) Call(name, target string, body []byte, d time.Duration) ([]byte, int32) {
	switch name {
	case "":
		return nil, int32(guesthand.ErrMalformed)
	case "run_progress", "message_flush":
		return nil, 0
	case "kv_get":
		return h.KVGet(target)
	case "kv_put", "kv_create":
		n := h.KVPut(target, body, d, name == "kv_create")
		return nil, min(n, -n) // 1, for a key that has a value, becomes ErrAbsent
	case "kv_delete":
		return nil, h.KVDelete(target)
	case "message_send":
		return nil, h.Send(target, body)
	case "cohort_open": // the closing message is among the sent ones
		n := h.Send(target, body)
		h.mu.Lock()
		defer h.mu.Unlock()
		return fmt.Appendf(nil, "%024x", len(h.sends)), n
	case "cohort_members":
		if h.m.Call == nil || h.members != nil || h.m.Members != nil {
			return h.listMembers(target)
		}
	case "signal_await":
		if payload, ok := h.Signal(target); ok {
			return []byte(payload), 0
		}
		return nil, int32(guesthand.ErrTimedOut)
	}
	if h.m.Call == nil {
		return nil, int32(guesthand.ErrNotGranted)
	}
	answer, err := h.m.Call(name, target, bytes.Clone(body))
	if err == nil {
		return answer, 0
	}
	code := guesthand.ErrUnavailable
	errors.As(err, &code)
	return nil, int32(code)
}

func (h *host) Send(head string, body []byte) int32 {
	first, lines := parse(head)
	out := guesthand.Outgoing{Payload: bytes.Clone(body), Header: map[string]string{}}
	out.Queue, out.Job, _ = strings.Cut(first, " ")
	if !slices.Contains(h.m.Send, out.Queue) && !slices.Contains(h.m.Send, out.Queue+"/"+out.Job) && (h.sample == nil || h.m.Send != nil) {
		return int32(guesthand.ErrNotGranted)
	}
	for name, values := range lines {
		switch name {
		case "Key":
			out.Key = values[0]
		case "Guesthand-Priority":
			out.Priority = guesthand.Priority(values[0])
			if out.Priority != guesthand.High && out.Priority != guesthand.Normal && out.Priority != guesthand.Low {
				return int32(guesthand.ErrMalformed)
			}
		case "Guesthand-Cohort":
			out.Cohort = values[0]
		case "Delay":
			delay, err := time.ParseDuration(values[0])
			if err != nil {
				return int32(guesthand.ErrMalformed)
			}
			out.Delay = delay
		default:
			out.Header[name] = values[0]
		}
	}
	if n := h.sample.refusal(out); n < 0 {
		return n
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, atOnce := out.Header["Guesthand-Send"]; atOnce {
		delete(out.Header, "Guesthand-Send")
		h.sentNow = append(h.sentNow, out)
		return 0
	}
	h.sends = append(h.sends, out)
	return 0
}
