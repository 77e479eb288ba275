package peers_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/host/egress"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/journal"
)

// durableTable measures what durable = true costs.
func durableTable(t *testing.T, p *page) {
	r := newDurableRuns(t)
	payload := bytes.Repeat([]byte("x"), 1<<10)
	sum, post := r.load(goSumWasm(t)), r.load(goWasm(t, "gopost"))
	g := newGroup()
	add := func(name string, f func()) {
		g.add(name, func() float64 {
			defer r.store.Close() // so that the next measurement does not pay for releasing journals
			runtime.GC()
			return micros(f)
		})
	}
	const (
		idle, plainIdle = "Go, no request, durable", "Go, no request"
		one, plainOne   = "Go, one POST, durable", "Go, one POST"
		many, plainMany = "WebAssembly text, 50 POSTs from a journal", "WebAssembly text, 50 POSTs"
	)
	add(plainIdle, func() { r.run(sum, payload, nil) })
	add(idle, func() { r.whole(sum, payload) })
	add(plainOne, func() { r.run(post, payload, nil) })
	add(one, func() { r.whole(post, payload) })

	asking := r.load(hosttest.HTTP(t))
	fifty := r.message([]byte(hosttest.Asking(50, "POST http://shop.example/", "", string(payload[:200]))))
	fifty.Delivery = new(r.delivery) // it outlives the next message
	r.run(asking, fifty.Payload, r.open(fifty))
	r.store.Close()
	fifty.Carry.Stalls++
	began := time.Now()
	j := r.open(fifty)
	reading := time.Since(began)
	add(plainMany, func() { r.run(asking, fifty.Payload, nil) })
	add(many, func() { r.run(asking, fifty.Payload, j) })
	g.measure()
	if !j.OnlyRepeated() {
		t.Error("the journal did not answer all requests")
	}

	p.heading("Durable runs", `
Each row compares a durable run with an ordinary run, one message at a time and with fresh memory. Requests are answered
at once, without a network. A durable run keeps its journal on an embedded broker, and the time includes releasing it.`)
	p.table("run", "time", "against", "time", "ratio", "target")
	p.row(g, idle, plainIdle, "us", false, "at most 1.1")
	p.row(g, one, plainOne, "us", false, "at most three syncs of the disk more")
	p.row(g, many, plainMany, "us", false, "under 500 us")
	p.line("\nFor the last row, reading the journal from the broker took another %s ms.", number(reading.Seconds()*1000))
}

// durableRuns runs messages as a worker does, but without a queue.
type durableRuns struct {
	t        *testing.T
	store    *journal.Store
	call     engine.Call
	delivery drivers.Delivery
	count    int
}

func newDurableRuns(t *testing.T) *durableRuns {
	d, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close(context.Background()) })
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: journal.BucketName})
	if err != nil {
		t.Fatal(err)
	}
	return &durableRuns{t: t, store: journal.New(b, []byte("secret"), slog.Default())}
}

// Do implements engine.HTTP.
func (r *durableRuns) Do(context.Context, egress.Request) (*egress.Response, error) {
	return &egress.Response{Status: http.StatusOK, Header: http.Header{}, Body: make([]byte, 300)}, nil
}

func (r *durableRuns) load(wasm []byte) *engine.Module {
	m := guesthand(r.t, wasm, engine.Config{HTTP: r, Origin: engine.NewOrigin(), Values: map[string]string{"url": "http://shop.example/"}})
	if err := m.Start(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
	return m
}

// message returns the next message. The previous one must not be used any more.
func (r *durableRuns) message(payload []byte) *journal.Message {
	r.count++
	r.delivery = drivers.Delivery{ID: strconv.Itoa(r.count), Payload: payload}
	return &journal.Message{Delivery: &r.delivery, Timeout: time.Minute, Keep: time.Hour, Max: 4 << 20, Held: func() bool { return true }}
}

func (r *durableRuns) open(m *journal.Message) *journal.Journal {
	j, err := r.store.Open(r.t.Context(), m)
	if err != nil {
		r.t.Fatal(err)
	}
	return j
}

// whole runs a new durable message, and releases its journal.
func (r *durableRuns) whole(m *engine.Module, payload []byte) {
	j := r.open(r.message(payload))
	r.run(m, payload, j)
	j.Forget()
}

func (r *durableRuns) run(m *engine.Module, payload []byte, j engine.Journal) {
	r.call.Reset(engine.Input{Payload: payload, Journal: j})
	if result := m.Run(&r.call); result.End.Outcome.Kind != abi.Success {
		r.t.Fatal(result.End)
	}
}
