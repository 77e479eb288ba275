//go:build wasip1

package guesthand

import (
	"context"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"unsafe"
)

// unfinished is the number of goroutines that were still running after the last message.
var unfinished int

// askUnfinished tells a host that reuses instances whether it may use this one again. It may not if goroutines are
// still running, because they would act in the name of the next message.
//
//go:wasmexport guesthand_unfinished
func askUnfinished() int32 { return int32(unfinished) }

// call runs the handler, finishes the work that it has begun, and reports what is left.
func call(handle func(*Message) error) error {
	if isWorker {
		return serve(handle)
	}
	if err := completeEnvironment(); err != nil {
		return err
	}
	left := leftovers{goroutines: runtime.NumGoroutine(), earlier: timers.oneShots(nil)}
	m := &Message{}
	returned = false
	err := handle(m)
	returned = true
	if err == nil {
		err = left.finish()
	}
	for _, f := range onReturn {
		if failed := f(); err == nil {
			err = failed
		}
	}
	// Give goroutines that are about to return the time for it.
	for turns := 0; runtime.NumGoroutine() > left.goroutines && turns < 10; turns++ {
		runtime.Gosched()
	}
	m.over = true
	clear(underWay.owing)
	unfinished = left.report()
	return err
}

// open has room for the requests that a run can have at the same time. Further ones wait.
var open = make(chan struct{}, 16)

// exchange sends a request and waits for the response. Other goroutines continue meanwhile.
func exchange(ctx context.Context, what, head string, body []byte) (r *Response, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	defer func() {
		if returned && ctx.Err() == nil {
			noteLateAnswer(what, r, err)
		}
	}()
	if alone() && timers.pending() == 0 { // nothing can happen meanwhile, and http_send costs the host less
		tellSide()
		return response(httpSend(head, addr(body), uint32(len(body))))
	}
	if err := enter(ctx); err != nil {
		return nil, err
	}
	defer func() { <-open }()
	tellSide()
	return whenAnswered(ctx, what, httpStart(head, addr(body), uint32(len(body))), take)
}

// whenAnswered waits for a call that has begun, and takes its answer. A negative id is the host's error.
func whenAnswered[T any](ctx context.Context, what string, id int32, take func(int32) (T, error)) (none T, _ error) {
	if id < 0 {
		return none, HostError(id)
	}
	// The way through Go's scheduler costs more than the rest of a small handler.
	if alone() && (timers.pending() == 0 || beforeTimers(id)) {
		return take(id)
	}
	counter := counterOf(what)
	*counter++
	defer callEnded(counter)
	w := firstWaiter
	if id != firstRequest || w == nil {
		w = newWaiter(id, what)
		defer w.file.Close()
	}
	stop := func() bool { return true }
	if ctx.Done() != nil {
		file := w.file
		stop = context.AfterFunc(ctx, func() { file.Close() }) // cancels the request
	}
	err := w.wait()
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		return none, err
	}
	return take(id)
}

// enter waits for room in open. Usually there is some, and a select with one case costs much less than one with two.
func enter(ctx context.Context) error {
	select {
	case open <- struct{}{}:
		return nil
	default:
	}
	select {
	case open <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// waiter waits for the response to one request.
type waiter struct {
	file *os.File
	// wait blocks only its goroutine: Go's runtime waits for the file together with all timers.
	wait func() error
}

func newWaiter(id int32, name string) *waiter {
	file := os.NewFile(uintptr(id), name)
	conn, _ := file.SyscallConn() // it fails only without a file
	waited := false
	once := func(uintptr) bool {
		done := waited
		waited = !waited // so that the next wait begins like this one
		return done
	}
	return &waiter{file, func() error { return conn.Read(once) }}
}

// taking is held while a response is read: the host keeps only the latest one.
var taking sync.Mutex

// take takes a response that has arrived.
func take(id int32) (*Response, error) {
	taking.Lock()
	defer taking.Unlock()
	return response(httpWait(id))
}

// response reads the latest response. A negative status is the host's error.
func response(status int32) (*Response, error) {
	if status < 0 {
		return nil, HostError(status)
	}
	lines, _ := sized(func(dst unsafe.Pointer, size uint32) int32 { return httpHeaderRead("", dst, size) })
	r := &Response{Status: int(status), Headers: headers(asString(lines)), Body: readAll(httpBodySize(), httpBodyRead)}
	if peer := r.Headers[":peer"]; peer != nil {
		r.Peer = peer[0]
		delete(r.Headers, ":peer")
	}
	if httpHeaderRead(":location", nil, 0) > 0 {
		url, _ := sized(func(dst unsafe.Pointer, size uint32) int32 { return httpHeaderRead(":location", dst, size) })
		r.URL = asString(url)
	}
	return r, nil
}

// The functions of the host. A string is passed as its address and length.

//go:wasmimport guesthand_v1 payload_size
func payloadSize() int32

//go:wasmimport guesthand_v1 payload_read
func payloadRead(dst unsafe.Pointer, size, offset uint32) int32

//go:wasmimport guesthand_v1 attribute_read
func attributeRead(name string, dst unsafe.Pointer, size uint32) int32

//go:wasmimport guesthand_v1 result_write
func resultWrite(src unsafe.Pointer, size uint32) int32

//go:wasmimport guesthand_v1 error_write
func errorWrite(text string) int32

//go:wasmimport guesthand_v1 log_write
func logWrite(level int32, text string)

//go:wasmimport guesthand_v1 remaining
func remaining() int64

//go:wasmimport guesthand_v1 state_read
func stateRead(dst unsafe.Pointer, size uint32) int32

//go:wasmimport guesthand_v1 state_write
func stateWrite(src unsafe.Pointer, size uint32) int32

//go:wasmimport guesthand_v1 http_send
//go:noescape
func httpSend(head string, body unsafe.Pointer, size uint32) int32

//go:wasmimport guesthand_v1 http_start
//go:noescape
func httpStart(head string, body unsafe.Pointer, size uint32) int32

//go:wasmimport guesthand_v1 http_wait
func httpWait(id int32) int32

//go:wasmimport guesthand_v1 http_header_read
func httpHeaderRead(name string, dst unsafe.Pointer, size uint32) int32

//go:wasmimport guesthand_v1 http_body_size
func httpBodySize() int32

//go:wasmimport guesthand_v1 http_body_read
func httpBodyRead(dst unsafe.Pointer, size, offset uint32) int32

//go:wasmimport guesthand_v1 kv_get
func kvGet(key string, dst unsafe.Pointer, size uint32) int32

//go:wasmimport guesthand_v1 kv_put
func kvPut(key string, value unsafe.Pointer, size uint32, ttl int64) int32

//go:wasmimport guesthand_v1 kv_create
func kvCreate(key string, value unsafe.Pointer, size uint32, ttl int64) int32

//go:wasmimport guesthand_v1 kv_delete
func kvDelete(key string) int32

//go:wasmimport guesthand_v1 signal_await
func signalAwait(name string, dst unsafe.Pointer, size uint32, timeout int64) int32

//go:wasmimport guesthand_v1 message_send
func messageSend(head string, body unsafe.Pointer, size uint32) int32

//go:wasmimport guesthand_v1 call_start
func callStart(name, target string, body unsafe.Pointer, size uint32, ms int64) int32

//go:wasmimport guesthand_v1 call_wait
func callWait(id int32, dst unsafe.Pointer, size uint32) int32

// headers reads `Name: value` lines, which are ordered by name.
func headers(lines string) map[string][]string {
	h := firstHeaders
	firstHeaders = nil
	if h == nil {
		h = map[string][]string{}
	}
	values := make([]string, 0, strings.Count(lines, "\n"))
	last, from := "", 0
	for line := range strings.Lines(lines) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		if name == ":location" || name == ":reason" {
			continue
		}
		if name != last {
			last, from = name, len(values)
		}
		values = append(values, value)
		h[name] = slices.Clip(values[from:])
	}
	return h
}
