package engine_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// hostCall is a call of one of the imports that calling knows, and what it must return.
type hostCall struct {
	name string
	args []int32
	want int32
}

// calling makes a guest of one page that makes these calls in the given export. Its result is what they returned. Its memory
// begins with data.
func calling(export, data string, calls []hostCall) []byte {
	names := []string{"result_write", "call_start", "call_wait", "http_start", "http_wait", "http_send", "fd_close"}
	types := [][]byte{signature(nil, []byte{typeI64}), signature(nil, nil)}
	var imports [][]byte
	for i, n := range []int{2, 6, 3, 4, 1, 4, 1} {
		params, module := many(n, typeI32), abi.Module
		switch names[i] {
		case "call_start":
			params = append(params, typeI64)
		case "fd_close":
			module = "wasi_snapshot_preview1"
		}
		imports = append(imports, imported(module, names[i], len(types)))
		types = append(types, signature(params, []byte{typeI32}))
	}
	number := func(v int) []byte { return append([]byte{opI32Const}, sleb(int32(v))...) }
	const results = 4096
	code := map[string][]byte{}
	for i, c := range calls {
		b := number(results + 4*i)
		for _, v := range c.args {
			b = append(b, number(int(v))...)
		}
		if c.name == "call_start" {
			b = append(b, opI64Const, 0)
		}
		code[export] = slices.Concat(code[export], b, []byte{opCall, byte(slices.Index(names, c.name)), opI32Store, 2, 0})
	}
	first := byte(len(names))
	return assemble(section(1, types...), section(2, imports...), section(3, []byte{0}, []byte{1}), section(5, []byte{0, 1}),
		section(7, exported("memory", 2, 0), exported("handle", 0, first), exported("_initialize", 0, first+1)),
		section(10, function(nil, code["handle"], number(results), number(4*len(calls)), []byte{opCall, 0, opDrop, opI64Const, 0}),
			function(nil, code["_initialize"])),
		section(11, slices.Concat([]byte{0, opI32Const, 0, opEnd}, counted([]byte(data)))))
}

func checkHostCalls(t *testing.T, r engine.Result, calls []hostCall) {
	t.Helper()
	if len(r.Output) != 4*len(calls) {
		t.Fatalf("the run ended with %+v", r.End)
	}
	for i, c := range calls {
		if got := int32(binary.LittleEndian.Uint32(r.Output[4*i:])); got != c.want {
			t.Errorf("call %d, %s%v: %d, want %d", i, c.name, c.args, got, c.want)
		}
	}
}

// callData has a name at 0, a key at 6 and a head at 7.
const callData = "kv_getkGET https://a.example/"

func startGet(want int32) hostCall  { return hostCall{"call_start", []int32{0, 6, 6, 1, 0, 0}, want} }
func startHTTP(want int32) hostCall { return hostCall{"http_start", []int32{7, 22, 0, 0}, want} }
func waitCall(id, size, want int32) hostCall {
	return hostCall{"call_wait", []int32{id, 100, size}, want}
}

func TestCallStartAndWait(t *testing.T) {
	var crowd []hostCall
	for i := range int32(abi.MaxOpenRequests) {
		crowd = append(crowd, startGet(3+i))
	}
	b, e := bucket(t, drivers.BucketOptions{}), newEngine(t, engine.Options{})
	if err := b.Put(t.Context(), []byte("k"), []byte("value"), 0); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		what, export string
		calls        []hostCall
	}{
		{"an answer stays until the next wait", "handle", []hostCall{startGet(3), startGet(4), waitCall(3, 0, 5), waitCall(3, 9, 5),
			waitCall(77, 9, abi.ErrAbsent), waitCall(3, 2, 5), waitCall(4, 9, 5), waitCall(3, 9, abi.ErrAbsent)}},
		{"ids of nothing", "handle", []hostCall{waitCall(0, 9, abi.ErrAbsent), waitCall(1, 9, abi.ErrAbsent), waitCall(-1, 9, abi.ErrAbsent)}},
		{"ids of others", "handle", []hostCall{startGet(3), startHTTP(4), {"http_wait", []int32{3}, abi.ErrAbsent},
			waitCall(4, 9, abi.ErrAbsent), {"http_wait", []int32{4}, http.StatusOK}, waitCall(3, 9, 5)}},
		{"names of nothing", "handle", []hostCall{{"call_start", []int32{0, 0, 7, 22, 0, 0}, abi.ErrMalformed},
			{"call_start", []int32{0, 5, 6, 1, 0, 0}, abi.ErrMalformed}, {"call_start", []int32{0, 6, 0, 1 << 16, 0, 0}, abi.ErrMalformed},
			startGet(3)}},
		{"too many", "handle", append(crowd, startGet(abi.ErrTooLarge), startHTTP(abi.ErrTooLarge), hostCall{"fd_close", []int32{3}, 0},
			waitCall(3, 9, abi.ErrAbsent), startGet(19))},
		{"while starting", "_initialize", []hostCall{startGet(abi.ErrNotGranted), waitCall(3, 9, abi.ErrAbsent)}},
	} {
		t.Run(tt.what, func(t *testing.T) {
			m := load(t, e, calling(tt.export, callData, tt.calls), engine.Config{HTTP: urlEcho{}})
			checkHostCalls(t, runEffects(m, b, ""), tt.calls)
		})
	}
	for _, c := range []hostCall{
		{name: "call_start", args: []int32{-1, 6, 6, 1, 0, 0}}, {name: "call_start", args: []int32{0, 6, 6, -1, 0, 0}},
		{name: "call_start", args: []int32{0, 6, 6, 1, 1 << 16, 1}}, waitCall(3, 1<<16, 0),
	} {
		r := runEffects(load(t, e, calling("handle", callData, []hostCall{c}), engine.Config{}), b, "")
		if r.End.Cause != abi.Trap || !strings.Contains(r.End.Text, "out of bounds memory access in "+c.name) {
			t.Errorf("%v: Run() = %+v, want a trap for an access out of bounds", c, r.End)
		}
	}
}

// allOutside stands in for every capability, and counts its answers.
type allOutside struct {
	answer engine.Answer
	given  int
}

func (*allOutside) Has(string) bool { return true }

func (o *allOutside) Answer(string, *engine.OutsideCall) (engine.Answer, error) {
	o.given++
	return o.answer, nil
}

// A stand-in needs no grant, but its requests follow the same rules as others. It cannot grant sending.
func TestRulesWithAStandIn(t *testing.T) {
	request := []int32{7, 22, 0, 0}
	calls := []hostCall{{"http_wait", []int32{3}, abi.ErrAbsent}, {"http_send", []int32{0, 6, 0, 0}, abi.ErrMalformed},
		{"http_send", request, http.StatusTooManyRequests}, {"http_send", request, abi.ErrTooLarge},
		{"call_start", []int32{29, 12, 41, 3, 0, 0}, abi.ErrNotGranted}}
	m := load(t, newEngine(t, engine.Options{}), calling("handle", callData+"message_sendq j", calls), engine.Config{HTTPCalls: 1})
	o := &allOutside{answer: engine.Answer{Status: http.StatusTooManyRequests, Header: http.Header{"Retry-After": {"1.5"}}}}
	checkHostCalls(t, m.Run(&engine.Call{Input: engine.Input{StandIn: o}}), calls)
	if got := o.answer.Header.Get("Retry-After"); got != "2" || o.given != 1 {
		t.Errorf("%d answers, with Retry-After: %s", o.given, got)
	}
}

// reserving is a client whose bodies need that much memory. It waits until the run has it.
type reserving int

func (size reserving) Do(ctx context.Context, r egress.Request) (*egress.Response, error) {
	if r.Copied != nil {
		r.Copied()
	}
	for !r.Reserve(int(size)) {
		if ctx.Err() != nil {
			return nil, egress.ErrTimedOut
		}
		runtime.Gosched()
	}
	return &egress.Response{Status: http.StatusOK}, nil
}

// While a guest waits for a response, the previous one needs no memory.
func TestWaitReleasesTheLatestResponse(t *testing.T) {
	calls := []hostCall{{"http_send", []int32{7, 22, 0, 0}, http.StatusOK}, startHTTP(4), {"http_wait", []int32{4}, http.StatusOK}}
	const size = 1 << 30
	e := newEngine(t, engine.Options{Memory: engine.Used() + size*3/2})
	m := started(t, e, calling("handle", callData, calls), engine.Config{HTTP: reserving(size)})
	engine.Occupy(e, 1) // a run that is alone gets all that it asks for
	checkHostCalls(t, run(m, ""), calls)
}

// failing is a bucket whose broker words its errors as an SDK does.
type failing struct {
	drivers.Bucket
	err error
}

func (b failing) Get(context.Context, []byte) ([]byte, error) { return nil, b.err }

// The error of a run explains a refusal. A broker's text neither gets into it, nor hides the refusal.
func TestOnlyRefusalsAreExplained(t *testing.T) {
	m := started(t, cachingEngine(t, engine.Options{}), sdk.JavaScript("h.js", []byte(`export default (m) => {
		if (m.text === "get") guesthand.kv.get("k");
		try { guesthand.awaitSignal("go", 1); } finally { guesthand.kv.get("k"); }
	}`)), engine.Config{Origin: engine.NewOrigin()})
	r := runEffects(m, failing{err: errors.New("kv get: no route to broker.internal")}, "get")
	if !strings.Contains(r.End.Text, "not available") || strings.Contains(r.End.Text, "broker.internal") {
		t.Errorf("Run() = %+v, want \"not available\" without the address", r.End)
	}
	const why = "only a handler with durable = true can wait for signals"
	record := new(engine.Record)
	r = m.Run(&engine.Call{Input: engine.Input{Bucket: failing{err: fmt.Errorf("get k: %w", drivers.ErrNotFound)}, Record: record}})
	if !strings.HasSuffix(r.End.Text, "("+why+")") {
		t.Fatalf("Run() = %+v, want the reason %q", r.End, why)
	}
	a := record.Calls[0].Answer
	a.Error, a.Kind = why, "" // as released hosts record it
	if again := m.Run(&engine.Call{Input: record.Input()}); again.End != r.End {
		t.Errorf("the replay ended with %+v, want %+v", again.End, r.End)
	}
}
