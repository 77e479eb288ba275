//go:build !wasip1

package guesthand

import (
	"context"
	"sync"
	"time"
	"unsafe"
)

// Host stands in for the host where there is none. Package guesthandtest implements it for tests. The numbers are those
// of the ABI: a negative one is a [HostError].
type Host interface {
	Payload() []byte
	Attribute(name string) (value string, ok bool)
	WriteResult(b []byte) int32
	WriteError(text string)
	Log(level Level, text string)
	Remaining() time.Duration
	State() []byte
	SetState(b []byte) int32
	// HTTP sends a request. head is `METHOD URL` and a line for each header.
	HTTP(ctx context.Context, head string, body []byte) (*Response, error)
	KVGet(key string) (value []byte, n int32)
	KVPut(key string, value []byte, ttl time.Duration, create bool) int32
	KVDelete(key string) int32
	// Signal returns the payload of a signal. If there is none, the wait for it times out at once.
	Signal(name string) (payload string, ok bool)
	// Send keeps a message. head is `QUEUE JOB` and a line for each header.
	Send(head string, body []byte) int32
}

// current is nil outside of RunOn, for example while package variables are initialized.
var current Host

// RunOn passes a message to handle, with h in the place of the host. Only one run at a time is possible.
func RunOn(h Host, handle func(*Message) error) (Code, time.Duration) {
	current = h
	defer func() { current = nil }()
	return finish(call(handle))
}

func call(handle func(*Message) error) error {
	m := &Message{}
	defer func() { m.over = true }()
	return handle(m)
}

// here returns the host. Without one, the handler was called in a way that cannot work.
func here() Host {
	if current == nil {
		panic("guesthand: there is no host; in a test, call the handler with guesthandtest.Run")
	}
	return current
}

func exchange(ctx context.Context, _, head string, body []byte) (*Response, error) {
	return here().HTTP(ctx, head, body)
}

// The functions that the host offers to a module, with the same parameters.

func bytesAt(p unsafe.Pointer, size uint32) []byte { return unsafe.Slice((*byte)(p), size) }

// fill copies as much of a value as fits, and returns its full size.
func fill[T string | []byte](dst unsafe.Pointer, size uint32, value T) int32 {
	copy(bytesAt(dst, size), value)
	return int32(len(value))
}

func payloadSize() int32 { return int32(len(here().Payload())) }

func payloadRead(dst unsafe.Pointer, size, offset uint32) int32 {
	return int32(copy(bytesAt(dst, size), here().Payload()[offset:]))
}

func attributeRead(name string, dst unsafe.Pointer, size uint32) int32 {
	if current == nil { // as while a module starts without a configuration
		return int32(ErrAbsent)
	}
	value, ok := current.Attribute(name)
	if !ok {
		return int32(ErrAbsent)
	}
	return fill(dst, size, value)
}

func resultWrite(src unsafe.Pointer, size uint32) int32 {
	return here().WriteResult(bytesAt(src, size))
}

func errorWrite(text string) int32 {
	here().WriteError(text)
	return 0
}

func logWrite(level int32, text string) { here().Log(Level(level), text) }

func remaining() int64 { return here().Remaining().Milliseconds() }

func stateRead(dst unsafe.Pointer, size uint32) int32 { return fill(dst, size, here().State()) }

func stateWrite(src unsafe.Pointer, size uint32) int32 { return here().SetState(bytesAt(src, size)) }

func kvGet(key string, dst unsafe.Pointer, size uint32) int32 {
	return fillOnce(dst, size, "kv_get "+key, func() ([]byte, int32) { return here().KVGet(key) })
}

// cut has the answers that did not fit, by their call. The SDK repeats such a call with a larger buffer, and a mock must not
// count that as another call.
var cut sync.Map

func fillOnce(dst unsafe.Pointer, size uint32, call string, ask func() ([]byte, int32)) int32 {
	kept, _ := cut.LoadAndDelete(call)
	value, again := kept.([]byte)
	if !again {
		var n int32
		if value, n = ask(); n < 0 {
			return n
		}
	}
	if len(value) > int(size) {
		cut.Store(call, value)
	}
	return fill(dst, size, value)
}

func kvPut(key string, value unsafe.Pointer, size uint32, ttl int64) int32 {
	return here().KVPut(key, bytesAt(value, size), time.Duration(ttl)*time.Millisecond, false)
}

func kvCreate(key string, value unsafe.Pointer, size uint32, ttl int64) int32 {
	return here().KVPut(key, bytesAt(value, size), time.Duration(ttl)*time.Millisecond, true)
}

func kvDelete(key string) int32 { return here().KVDelete(key) }

func signalAwait(name string, dst unsafe.Pointer, size uint32, _ int64) int32 {
	return fillOnce(dst, size, "signal_await "+name, func() ([]byte, int32) {
		payload, ok := here().Signal(name)
		if !ok {
			return nil, int32(ErrTimedOut)
		}
		return []byte(payload), 0
	})
}

// A test has no background work.
func holdBack(string) {}
func tellSide()       {}

func messageSend(head string, body unsafe.Pointer, size uint32) int32 {
	return here().Send(head, bytesAt(body, size))
}

// Caller is a Host that also answers [Call]. n is 0 or an error.
type Caller interface {
	Call(name, target string, body []byte, d time.Duration) (answer []byte, n int32)
}

// answered is the answer to the latest call.
var answered []byte

func callStart(name, target string, body unsafe.Pointer, size uint32, ms int64) (n int32) {
	c, ok := here().(Caller)
	if !ok {
		return int32(ErrNotGranted)
	}
	answered, n = c.Call(name, target, bytesAt(body, size), time.Duration(ms)*time.Millisecond)
	return n
}

func callWait(_ int32, dst unsafe.Pointer, size uint32) int32 { return fill(dst, size, answered) }
