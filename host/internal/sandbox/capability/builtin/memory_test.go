package builtin_test

import (
	"fmt"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/send"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/web"
)

// hoarder is a run that keeps all that it gets, and counts what its session reserves.
type hoarder struct {
	capability.Run
	t        *testing.T
	kind     *capability.Kind
	session  capability.Session
	bucket   drivers.Bucket
	kept     []any
	reserved int
}

func (*hoarder) Starting() bool                     { return false }
func (*hoarder) Durable() bool                      { return false }
func (*hoarder) Taped() bool                        { return false }
func (*hoarder) Header(string) (string, bool)       { return "", false }
func (*hoarder) Started(*capability.Kind) *sync.Map { return new(sync.Map) }
func (*hoarder) Afterwork() *capability.Afterwork   { return capability.NewAfterwork() }
func (h *hoarder) Bucket() drivers.Bucket           { return h.bucket }
func (h *hoarder) Drop(size int)                    { h.reserved -= size }

func (h *hoarder) Hold(size int) bool {
	h.reserved += size
	return true
}

func (h *hoarder) Defer(_ *capability.Exchange, s capability.Send) error {
	h.kept = append(h.kept, s)
	return nil
}

func (h *hoarder) begin(grant any) { h.session = h.kind.Begin(h.kind, h, grant) }

func (h *hoarder) call(name, target string, size int) string {
	_, op := builtin.Named(name)
	x := &capability.Exchange{Call: capability.Call{Name: name, Target: target, Body: make([]byte, size)},
		Kind: h.kind, Op: op, ID: uint32(len(h.kept)), Reserve: h.Hold, Copied: func() {}}
	if err := h.session.Admit(x); err != nil {
		h.t.Fatal(err)
	}
	answer, err := h.session.Do(h.t.Context(), x)
	if err != nil {
		h.t.Fatal(err)
	}
	h.kept = append(h.kept, answer)
	return string(answer.Body)
}

// hoards make a session hold some megabytes.
var hoards = map[string]func(*hoarder){
	"http": func(h *hoarder) {
		h.begin(&web.Grant{Client: new(outside), Calls: 1000})
		for range 500 {
			head := "PUT https://shop.example/" + strings.Repeat("x", 10_000) + "\n:options: stream"
			h.call("http_write", h.call("http_upload", head, 0), 100_000)
		}
	},
	"kv": func(h *hoarder) {
		h.begin(nil)
		h.call("kv_put", "k", 500_000)
		for range abi.MaxOpenRequests {
			h.call("kv_get", "k", 0)
		}
	},
	"send": func(h *hoarder) {
		h.begin(&send.Grant{Queues: []string{"q"}, Messages: 10_000, Bytes: 1 << 30})
		for range 10_000 {
			h.call("message_send", "q j\nName: value", 500)
		}
	},
	"tcp":     hoardConnections,
	"sql":     nil, // needs a seat; its own tests measure it
	"signal":  nil, // its payloads belong to the journal
	"dns":     nil, // a fixed number of short answers
	"reverse": nil,
}

func hoardConnections(h *hoarder) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		h.t.Fatal(err)
	}
	defer listener.Close()
	h.begin(drivers.Settings{"allow": []string{listener.Addr().String()}, "allow_private": []string{"127.0.0.1"}})
	for i := range 60 {
		target := fmt.Sprint(listener.Addr(), "/", i)
		h.call("tcp_connect", target, 0)
		peer, err := listener.Accept()
		if err == nil {
			_, err = peer.Write(make([]byte, 8<<10))
			peer.Close()
		}
		if err != nil {
			h.t.Fatal(err)
		}
		h.call("tcp_read", target, 0)
	}
}

func liveHeap() int {
	runtime.GC()
	runtime.GC() // the first one only ages the content of each sync.Pool
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// What a capability holds for a run counts against the host's memory.
func TestMemoryHeld(t *testing.T) {
	const uncounted = 1 << 20
	for _, k := range builtin.All {
		hoard, listed := hoards[k.Name]
		if !listed {
			t.Errorf("hoards has no entry for %s", k.Name)
		}
		if hoard == nil {
			continue
		}
		h := &hoarder{t: t, kind: k, bucket: newBucket(t)}
		before := liveHeap()
		hoard(h)
		if held := liveHeap() - before; held < uncounted || held > h.reserved+uncounted {
			t.Errorf("%s holds %d bytes and has reserved %d, want some megabytes, all reserved", k.Name, held, h.reserved)
		}
		if holder, ok := h.session.(capability.Holder); ok {
			holder.Ends(new(abi.End))
		}
	}
}
