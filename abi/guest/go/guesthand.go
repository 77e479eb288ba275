// Package guesthand is the SDK for handlers in Go. It needs only the standard library. Import it, or copy its folder
// into your project.
//
// A handler is a function that gets a message and returns an error. It can be compiled in two ways. A native
// module can handle many messages with one instance. Build it with
// GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared:
//
//	func main() {} // required by the compiler, never called
//
//	//go:wasmexport handle
//	func export() int64 { return guesthand.Run(handle) }
//
//	func handle(m *guesthand.Message) error {
//		var o Order
//		if err := m.JSON(&o); err != nil {
//			return err // the payload is not an Order: permanent
//		}
//		if err := charge(o); errors.Is(err, errBusy) {
//			return guesthand.RetryAfter(err, 30*time.Second)
//		} else if err != nil {
//			return err // a retry
//		}
//		return m.WriteJSON(receipt{o.ID})
//	}
//
// A command is an ordinary program that runs once for each message. Build it without -buildmode, and with this
// main instead of the two functions above:
//
//	func main() { guesthand.Main(handle) }
//
// # Outcomes
//
// If the handler returns nil, the message has succeeded. If it returns an error, the host retries the message with
// the backoff of its retry policy. To choose another outcome, mark the error with [Permanent], [Reject],
// [RetryAfter], [Delay] or [Pause]. The mark stays if you wrap the error. If an error has several marks, the
// outermost one counts. A panic is a retry, and its text becomes the error text.
//
// # Goroutines
//
// After a handler has returned nil, the run finishes its goroutines' requests, statements and writes, and waits for
// timers that are due within a second. What is left then ends, and the log has a warning that names it. Only a
// handler that waits for its goroutines can return their errors.
//
// # Tests
//
// A handler also compiles for your own machine, so editors, go vet and go test work as usual. Package guesthandtest
// runs a message through it, with a stand-in for the host.
//
// # Permissions
//
// [Fetch], [Send] and the KV functions return [ErrNotGranted] unless the host's configuration allows them for this
// handler.
package guesthand

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
	"unsafe"
)

// Run passes the current message to handle and returns the outcome. Call it in the exported function
// handle of a native module.
func Run(handle func(*Message) error) int64 {
	code, delay := finish(call(handle))
	return int64(code) | milliseconds(delay)<<8
}

// Main passes the current message to handle and exits with the outcome. Call it in main of a command. An
// exit code holds only whole seconds, so delays are rounded up. A delay of more than 194 days becomes a
// retry.
func Main(handle func(*Message) error) {
	const max = 1<<24 - 1
	err := call(handle)
	code, delay := finish(err)
	seconds := (milliseconds(delay) + 999) / 1000
	if seconds > max {
		errorWrite(fmt.Sprintf("a delay of %s does not fit a command's exit code: %v", delay, err))
		code, seconds = codeRetry, 0
	}
	os.Exit(int(code) | int(seconds)<<8)
}

// onStop has the functions of OnStop.
var onStop []func()

// OnStop adds a function that runs when an instance of the kind "worker" stops, the latest first. Calls still work then,
// and the stop also waits for the goroutines that f starts. Other instances never call it.
func OnStop(f func()) { onStop = append(onStop, f) }

// finish sends the error text to the host and returns the outcome.
func finish(err error) (Code, time.Duration) {
	if err == nil {
		return codeSuccess, 0
	}
	if o, bare := err.(*Outcome); !bare || o.Err != nil {
		errorWrite(err.Error())
	}
	var o *Outcome
	if errors.As(err, &o) {
		return o.Code, o.Delay
	}
	return codeRetry, 0
}

// milliseconds rounds up, so that a delay is never too short.
func milliseconds(d time.Duration) int64 {
	ms := d.Milliseconds()
	if d > time.Duration(ms)*time.Millisecond {
		ms++
	}
	return max(0, ms)
}

// Code is the number of an outcome.
type Code uint8

// The codes of marked errors.
const (
	codeSuccess    Code = 0
	codeRetry      Code = 1
	codeRetryAfter Code = 10
	codeDelay      Code = 11
	codePermanent  Code = 12
	codeReject     Code = 13
	codePause      Code = 14
)

var words = map[Code]string{
	codeRetry: "retry", codeRetryAfter: "retry-after", codeDelay: "delay",
	codePermanent: "permanent", codeReject: "reject", codePause: "pause",
}

// Outcome is a marked error, which tells the host what to do with the message. Create it with [Permanent]
// and the other functions. Find it with [errors.As].
type Outcome struct {
	Code  Code
	Delay time.Duration // for retry-after, delay and pause
	Err   error         // the cause, may be nil
}

// Error returns the text of the cause, or the name of the outcome if there is no cause.
func (o *Outcome) Error() string {
	switch {
	case o.Err != nil:
		return o.Err.Error()
	case o.Delay > 0:
		return words[o.Code] + " " + o.Delay.String()
	}
	return words[o.Code]
}

// Unwrap returns the cause.
func (o *Outcome) Unwrap() error { return o.Err }

// Is reports whether target is the same outcome. The delay and the cause do not matter: errors.Is(err,
// guesthand.Permanent(nil)).
func (o *Outcome) Is(target error) bool {
	t, ok := target.(*Outcome)
	return ok && t.Err == nil && t.Code == o.Code
}

// Retry marks err as an ordinary failure: the host retries the message after the policy's backoff. This is
// the default for all errors, so use Retry only to replace another mark.
func Retry(err error) error { return &Outcome{Code: codeRetry, Err: err} }

// RetryAfter marks err as a failure that the host retries after d, instead of the policy's backoff. If d
// is 0 or less, the backoff applies.
func RetryAfter(err error, d time.Duration) error { return &Outcome{codeRetryAfter, d, err} }

// Delay asks the host to run the message again after d, which is at least 1 s. This does not count as a
// failure. err says what the handler is waiting for, and may be nil.
func Delay(err error, d time.Duration) error { return &Outcome{codeDelay, d, err} }

// Permanent marks err as a failure that a retry cannot fix. The message becomes a dead letter. err may be
// nil.
func Permanent(err error) error { return &Outcome{Code: codePermanent, Err: err} }

// Reject leaves the message to the broker's own policy for rejected messages. err may be nil.
func Reject(err error) error { return &Outcome{Code: codeReject, Err: err} }

// Pause is like [Delay], and this host also starts no other message of this job for d.
func Pause(err error, d time.Duration) error { return &Outcome{codePause, d, err} }

// Message is the current message. Its methods read the values from the host. They panic after the handler
// has returned.
type Message struct {
	payload []byte
	read    bool
	over    bool // the handler has returned
}

// inUse panics if the handler has returned, because the host would answer for the next message.
func (m *Message) inUse() {
	if m.over {
		panic("guesthand: message used after its handler returned")
	}
}

func (m *Message) text(name string) string {
	m.inUse()
	return text(name)
}

func (m *Message) number(name string) int {
	m.inUse()
	return int(number(name))
}

func (m *Message) instant(name string) time.Time {
	m.inUse()
	return instant(name)
}

// Payload returns the payload. The handler may change the slice.
func (m *Message) Payload() []byte {
	m.inUse()
	if !m.read {
		m.payload = readAll(payloadSize(), payloadRead)
		m.read = true
	}
	return m.payload
}

// JSON decodes the payload into v, like [json.Unmarshal]. It skips a byte order mark. The error is
// permanent.
func (m *Message) JSON(v any) error {
	text := bytes.TrimPrefix(m.Payload(), []byte("\ufeff"))
	if err := json.Unmarshal(text, v); err != nil {
		return Permanent(fmt.Errorf("decode the payload: %w", err))
	}
	return nil
}

// Write appends to the result, which the host uses if the run succeeds. The error is [ErrTooLarge] if the
// result is over the handler's limit.
func (m *Message) Write(p []byte) (int, error) {
	m.inUse()
	if err := resultError("write the result", resultWrite(addr(p), uint32(len(p)))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// WriteString is like Write, for a string.
func (m *Message) WriteString(s string) (int, error) {
	return m.Write(unsafe.Slice(unsafe.StringData(s), len(s)))
}

// WriteJSON appends v to the result as JSON.
func (m *Message) WriteJSON(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	_, err = m.Write(b)
	return err
}

// ID returns the id of the message. It is the same in every run.
func (m *Message) ID() string { return m.text("id") }

// Job returns the name of the job, and Queue the queue of the message.
func (m *Message) Job() string   { return m.text("job") }
func (m *Message) Queue() string { return m.text("queue") }

// Subject returns the NATS subject or routing key of the message, or else the job that it names. It tells messages
// apart if a queue gives all of them to one handler.
func (m *Message) Subject() string { return m.text("subject") }

// Attempt returns the number of this run, starting at 1. The next four methods return how many earlier
// runs ended in which way.
func (m *Message) Attempt() int       { return m.number("attempt") }
func (m *Message) Failures() int      { return m.number("failures") }
func (m *Message) Delays() int        { return m.number("delays") }
func (m *Message) Stalls() int        { return m.number("stalls") }
func (m *Message) Interruptions() int { return m.number("interruptions") }

// MaxAttempts returns the most failures that the message may have, or 0 if there is no limit.
func (m *Message) MaxAttempts() int { return m.number("max_attempts") }

// EnqueuedAt returns the time when the message was sent, or the zero time if it is unknown.
func (m *Message) EnqueuedAt() time.Time { return m.instant("enqueued_at") }

// Deadline returns the time when the host will stop this run. See [Remaining].
func (m *Message) Deadline() time.Time { return m.instant("deadline") }

// Headers returns the names of the message's headers.
func (m *Message) Headers() []string {
	return strings.FieldsFunc(m.text("headers"), func(r rune) bool { return r == '\n' })
}

// Header returns the first value of a header, or "" if there is none. Upper and lower case compare as
// equal. To distinguish an empty header from a missing one, call [Attribute] with "header.NAME".
func (m *Message) Header(name string) string { return m.text("header." + name) }

// Traceparent returns the W3C trace context of the message, or "".
func (m *Message) Traceparent() string { return m.text("traceparent") }

// State returns what SetState has stored in this run or an earlier one.
func (m *Message) State() []byte {
	m.inUse()
	b, _ := sized(func(dst unsafe.Pointer, size uint32) int32 { return stateRead(dst, size) })
	return b
}

// SetState stores up to 4 KiB for the next run of this message, which may be on another host. The host
// keeps the state if the handler returns a retry, retry-after, delay or pause. It does not keep it after a
// panic.
func (m *Message) SetState(b []byte) error {
	m.inUse()
	return resultError("write the state", stateWrite(addr(b), uint32(len(b))))
}

// Config returns a value from the handler's configuration, or "". It also works in the initializers of
// package variables.
func Config(name string) string { return text("config." + name) }

// Secret returns a secret from the handler's configuration, or "".
func Secret(name string) string { return text("secret." + name) }

// Section returns a custom section of this module, or nil.
func Section(name string) []byte {
	b, _ := attribute("section." + name)
	return b
}

// Attribute returns an attribute by its name in the ABI. ok is false if it does not exist.
func Attribute(name string) (value string, ok bool) {
	b, ok := attribute(name)
	return string(b), ok
}

// Remaining returns the time until the run's deadline. If the host is stopping, it returns the time until
// the end of its drain. At 0 or less, the handler should return at once.
func Remaining() time.Duration { return time.Duration(remaining()) * time.Millisecond }

// Level is the severity of a log line, with the values of log/slog.
type Level int32

// The levels.
const (
	LevelDebug Level = -4
	LevelInfo  Level = 0
	LevelWarn  Level = 4
	LevelError Level = 8
)

// Logf writes a line to the host's log. Standard output and standard error also go there, at LevelInfo,
// except that a command's standard output is its result.
func Logf(level Level, format string, args ...any) {
	logWrite(int32(level), fmt.Sprintf(format, args...))
}

// HostError is an error of a host call. Compare it with [errors.Is].
type HostError int32

// The errors.
const (
	ErrAbsent      HostError = -1
	ErrNotGranted  HostError = -2
	ErrTooLarge    HostError = -3 // or over a quota
	ErrUnavailable HostError = -4 // an I/O error
	ErrMalformed   HostError = -5
	ErrTimedOut    HostError = -6
)

func (e HostError) Error() string {
	switch e {
	case ErrAbsent:
		return "absent"
	case ErrNotGranted:
		return "not granted"
	case ErrTooLarge:
		return "too large"
	case ErrUnavailable:
		return "not available"
	case ErrMalformed:
		return "malformed"
	case ErrTimedOut:
		return "timed out"
	}
	return "host error " + strconv.Itoa(int(e))
}

// Timeout reports whether the host waited too long. Users of net/http expect this method.
func (e HostError) Timeout() bool { return e == ErrTimedOut }

// resultError converts the return value of a host call to an error. It returns nil unless n is negative.
func resultError(what string, n int32) error {
	if n >= 0 {
		return nil
	}
	return fmt.Errorf("%s: %w", what, HostError(n))
}

// Request is an HTTP request.
type Request struct {
	Method string // GET if empty
	URL    string
	Header map[string]string
	Body   []byte
	// NoRedirects lets a redirect be the response. Otherwise the host follows it.
	NoRedirects bool
	// Peer lets [FetchStream] fill Response.Peer.
	Peer bool
}

// Response is an HTTP response.
type Response struct {
	Status  int
	Headers map[string][]string // by canonical name, as in net/http
	Body    []byte
	URL     string // after redirects
	Peer    string // the server's address and port, if the request has asked, and the host uses no proxy
}

// Fetch sends an HTTP request and returns the response, whatever its status is. It returns an error only if
// there was no response. [Response.Err] turns a status into an error. Other goroutines continue while Fetch
// waits, so several requests can run at the same time.
func Fetch(r Request) (*Response, error) { return FetchContext(context.Background(), r) }

// FetchContext is like [Fetch], but cancels the request when ctx ends.
func FetchContext(ctx context.Context, r Request) (*Response, error) {
	if r.Method == "" {
		r.Method = "GET"
	}
	what := r.Method + " " + r.URL
	options := ""
	if r.NoRedirects {
		options = manually
	}
	head, err := heads(what, r.Header, options)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	response, err := exchange(ctx, what, head, r.Body)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	if response.URL == "" {
		response.URL = r.URL
	}
	return response, nil
}

// Header returns the value of a header, or "". Upper and lower case compare as equal. Several values are joined
// with commas.
func (r *Response) Header(name string) string {
	for n, values := range r.Headers {
		if strings.EqualFold(n, name) {
			return strings.Join(values, ", ")
		}
	}
	return ""
}

// Err returns nil if the status is below 400. For 429 and 503 with a Retry-After header, it returns a [RetryAfter]
// error. For other statuses it returns an unmarked error. So this is usually enough:
//
//	if err := response.Err(); err != nil {
//		return err
//	}
func (r *Response) Err() error {
	if r.Status < 400 {
		return nil
	}
	err := fmt.Errorf("the server answered %d", r.Status)
	if r.Status != 429 && r.Status != 503 {
		return err
	}
	// The host converts this header to whole seconds.
	if seconds, e := strconv.Atoi(r.Header("Retry-After")); e == nil {
		return RetryAfter(err, time.Duration(seconds)*time.Second)
	}
	return err
}

// KVGet returns the value of a key, or [ErrAbsent]. A key has up to 256 bytes. Each handler has its own
// keys, which all hosts share.
func KVGet(key string) ([]byte, error) {
	tellSide()
	b, n := sized(func(dst unsafe.Pointer, size uint32) int32 { return kvGet(key, dst, size) })
	return b, resultError("kv get", n)
}

// KVPut stores a value for ttl, or without a limit if ttl is 0. If ttl is negative, the error is
// [ErrMalformed].
func KVPut(key string, value []byte, ttl time.Duration) error {
	tellSide()
	return resultError("kv put", kvPut(key, addr(value), uint32(len(value)), lifetime(ttl)))
}

// KVCreate stores a value if the key does not exist, and reports whether it did. If several runs try this
// at the same time, on any hosts, it returns true for only one of them.
func KVCreate(key string, value []byte, ttl time.Duration) (created bool, err error) {
	tellSide()
	n := kvCreate(key, addr(value), uint32(len(value)), lifetime(ttl))
	return n == 0, resultError("kv create", n)
}

// lifetime returns ttl in milliseconds. A negative ttl stays negative, because 0 would mean no limit.
func lifetime(ttl time.Duration) int64 {
	if ttl < 0 {
		return -1
	}
	return milliseconds(ttl)
}

// KVDelete deletes a key. The error is [ErrAbsent] if the key does not exist.
func KVDelete(key string) error {
	tellSide()
	return resultError("kv delete", kvDelete(key))
}

// Await waits until `guesthand signal` or the API sends the signal with this name, and returns its payload. After the
// timeout the error is [ErrTimedOut]. The handler must be durable. All its goroutines stand still meanwhile, and it needs
// no worker.
func Await(name string, timeout time.Duration) ([]byte, error) {
	b, n := sized(func(dst unsafe.Pointer, size uint32) int32 {
		return signalAwait(name, dst, size, milliseconds(timeout))
	})
	return b, resultError("await "+name, n)
}

// Call makes a call of any capability that the host has, and returns its answer. abi/ABI.md lists the names, and says what
// target, body and d mean for each. All goroutines stand still meanwhile.
func Call(name, target string, body []byte, d time.Duration) ([]byte, error) {
	holdBack(name)
	calling.Lock()
	defer calling.Unlock()
	tellSide()
	id := callStart(name, target, addr(body), uint32(len(body)), lifetime(d))
	if id < 0 {
		return nil, resultError(name, id)
	}
	b, n := sized(func(dst unsafe.Pointer, size uint32) int32 { return callWait(id, dst, size) })
	return b, resultError(name, n)
}

// calling is held during a Call. The host keeps only the latest answer, and a garbage collection may let another goroutine
// run before all of it is read.
var calling sync.Mutex

// Outgoing is a message for [Send] or [SendNow].
type Outgoing struct {
	Queue, Job string
	Payload    []byte
	Key        string        // the broker drops a second message with the same key
	Delay      time.Duration // the time before the first run
	Header     map[string]string
	Priority   Priority // "": that of the job
	Cohort     string   // the id of a cohort that the message joins
}

// Priority says which messages of a queue go first.
type Priority string

// The priorities. Send returns an error for High and Low if the queue's broker has no priorities.
const (
	High   Priority = "high"
	Normal Priority = "normal"
	Low    Priority = "low"
)

// Send passes a message to the host. If this run succeeds, the host sends the message before it
// acknowledges the current one. If the run fails, the message is dropped.
func Send(o Outgoing) error { return o.send(map[string]string{}) }

// SendNow sends messages at once, and returns when their brokers have confirmed them. They stay sent however the run ends, so a
// retry may send them again; a durable run does not. After an error, any of them may have left.
func SendNow(messages ...Outgoing) error {
	flushing.Lock()
	defer flushing.Unlock()
	var refused error
	for _, o := range messages {
		if refused = o.send(map[string]string{"Guesthand-Send": "now"}); refused != nil {
			break
		}
	}
	if _, err := Call("message_flush", "", nil, 0); refused == nil && !errors.Is(err, ErrAbsent) {
		return err
	}
	return refused
}

// flushing is held during a SendNow. A flush sends the messages of all goroutines, and only one of them would get its error.
var flushing sync.Mutex

func (o *Outgoing) send(lines map[string]string) error {
	what := "send to " + o.Queue
	head, err := o.head(lines)
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	tellSide()
	return resultError(what, messageSend(head, addr(o.Payload), uint32(len(o.Payload))))
}

// head returns the message's head, with the given lines among its own.
func (o *Outgoing) head(lines map[string]string) (string, error) {
	for name, value := range o.Header {
		lines[name] = value
	}
	if o.Key != "" {
		lines["Key"] = o.Key
	}
	if o.Priority != "" {
		lines["Guesthand-Priority"] = string(o.Priority)
	}
	if o.Delay > 0 {
		lines["Delay"] = strconv.FormatInt(milliseconds(o.Delay), 10) + "ms"
	}
	if o.Cohort != "" {
		lines["Guesthand-Cohort"] = o.Cohort
	}
	return heads(o.Queue+" "+o.Job, lines, "")
}

// heads joins a first line, the `Name: value` lines and the options. It refuses line breaks, because these could add
// other headers.
func heads(first string, lines map[string]string, options string) (string, error) {
	broken := hasLineBreak(first)
	if len(lines) == 0 && !broken {
		return first + options, nil
	}
	// A usual head fits on the stack. On the heap, each size that it grows through is another page to restore.
	b := append(make([]byte, 0, 512), first...)
	for name, value := range lines {
		broken = broken || hasLineBreak(name) || hasLineBreak(value) || strings.IndexByte(name, ':') >= 0
		b = append(append(b, '\n'), name...)
		b = append(append(b, ": "...), value...)
	}
	if broken {
		return "", ErrMalformed
	}
	return string(append(b, options...)), nil
}

func hasLineBreak(s string) bool {
	return strings.IndexByte(s, '\n') >= 0 || strings.IndexByte(s, '\r') >= 0
}

func addr(b []byte) unsafe.Pointer { return unsafe.Pointer(unsafe.SliceData(b)) }

// readAll reads size bytes with a function that reads from an offset.
func readAll(size int32, read func(dst unsafe.Pointer, size, offset uint32) int32) []byte {
	b := make([]byte, max(0, size))
	for n := 0; n < len(b); {
		k := read(addr(b[n:]), uint32(len(b)-n), uint32(n))
		if k <= 0 {
			return b[:n]
		}
		n += int(k)
	}
	return b
}

// sized reads a value whose size is unknown. The host copies what fits and returns the full size. If n is
// negative, it is an error of the host.
func sized(read func(dst unsafe.Pointer, size uint32) int32) (b []byte, n int32) {
	b = make([]byte, 256)
	for {
		n = read(addr(b), uint32(len(b)))
		switch {
		case n < 0:
			return nil, n
		case int(n) <= len(b):
			return b[:n], n
		}
		b = make([]byte, n)
	}
}

func attribute(name string) ([]byte, bool) {
	b, n := sized(func(dst unsafe.Pointer, size uint32) int32 { return attributeRead(name, dst, size) })
	return b, n >= 0
}

func text(name string) string {
	b, _ := attribute(name)
	return asString(b)
}

// asString makes a string without a copy, so the host has less memory to restore. The caller must not change b afterwards.
func asString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

func number(name string) int64 {
	n, err := strconv.ParseInt(text(name), 10, 64)
	if err != nil {
		return 0 // the attribute is absent
	}
	return n
}

func instant(name string) time.Time {
	if ms := number(name); ms != 0 {
		return time.UnixMilli(ms)
	}
	return time.Time{}
}
