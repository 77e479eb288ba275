package inner_test

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/inner"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

const page = rewrite.PageSize

type head struct{ Memory, Size, Globals, GlobalsSize uint32 }

// order is the beginning of the memory of testdata/guest.wat.
type order struct {
	First  head
	Slots  [rewrite.InnerSlots]uint64
	Second head // replaces First during the callback
	Module uint64
	Frame  uint32
	Then   uint32 // what the callback does
	Answer uint32
	Count  uint64 // the sibling's global
}

// What the sibling does.
const (
	writeTwice = iota // before and after a callback
	recurse
	spin
)

// What the callback does.
const (
	thenReturn = iota
	thenThrow
	thenNest
	thenCrash
	thenSpin
)

func usual() order {
	h := head{Memory: page, Size: page, Globals: 212, GlobalsSize: 8}
	return order{First: h, Second: h, Slots: [rewrite.InnerSlots]uint64{writeTwice, page - 1}}
}

// run returns the order as it is afterwards.
func (o order) run(t testing.TB, m *engine.Module) (after order, r engine.Result) {
	t.Helper()
	return o.runAs(t, m, &engine.Call{})
}

func (o order) runAs(t testing.TB, m *engine.Module, c *engine.Call) (after order, r engine.Result) {
	t.Helper()
	payload, err := binary.Append(nil, binary.LittleEndian, o)
	if err != nil {
		t.Fatal(err)
	}
	c.Payload = payload
	r = m.Run(c)
	if _, err := binary.Decode(r.Output, binary.LittleEndian, &after); err != nil && r.End.Cause == abi.Returned {
		t.Fatal(err)
	}
	return after, r
}

func TestStateIsInTheGuest(t *testing.T) {
	for _, instances := range []engine.Instances{engine.Fresh, engine.Reuse} {
		m := started(t, engine.Config{Instances: instances}, sibling)
		for range 2 {
			o := usual()
			o.Second.Memory, o.Second.Size = 2*page, 2*page
			o.Count = 1<<40 + 6
			got, r := o.run(t, m)
			if got.Answer != inner.Returned || got.Count != 7 || int64(got.Slots[0]) != -1 || got.Slots[1] != 2 {
				t.Fatalf("%s: %+v after %+v, want the count 7, a refused memory.grow and two pages", instances, got, r.End)
			}
			if before, after := r.Output[2*page-1], r.Output[3*page-1]; before != 1 || after != 2 {
				t.Errorf("%s: the first memory ends with %d and the second with %d, want 1 and 2", instances, before, after)
			}
		}
	}
}

// The guest goes on after these, and so does the sibling.
func TestCaught(t *testing.T) {
	m := started(t, engine.Config{Instances: engine.Reuse}, sibling)
	_, first := usual().run(t, m)
	for _, tc := range []struct {
		name   string
		change func(*order)
		answer uint32
		count  uint64
		text   string
	}{
		{"behind the memory", func(o *order) { o.Slots[1] = page }, inner.Trapped, 1, "out of bounds memory access\x00"},
		{"no memory", func(o *order) { o.First.Size = 0 }, inner.Trapped, 1, "out of bounds memory access\x00"},
		{"too deep", func(o *order) { o.Slots[0] = recurse }, inner.Trapped, 1, "stack overflow\x00"},
		{"deep", func(o *order) { o.Slots[0], o.Slots[1] = recurse, 9990 }, inner.Returned, 1, ""},
		{"exception", func(o *order) { o.Then = thenThrow }, inner.Threw, 1, ""},
		{"nested", func(o *order) { o.Then = thenNest }, inner.Threw, inner.MaxNesting, "stack overflow\x00"},
	} {
		o := usual()
		tc.change(&o)
		got, r := o.run(t, m)
		if got.Answer != tc.answer || got.Count != tc.count || !bytes.HasPrefix(r.Output[16:], []byte(tc.text)) {
			t.Errorf("%s: %+v after %+v, want the answer %d, the count %d and %q", tc.name, got, r.End, tc.answer, tc.count, tc.text)
		}
		if r.Memory > first.Memory+512<<10 {
			t.Errorf("%s: the instance keeps %d bytes, want about %d", tc.name, r.Memory, first.Memory)
		}
	}
}

func TestEndsTheRun(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*order)
		cause  abi.Cause
		text   string
	}{
		{"shrunk", func(o *order) { o.Second.Memory, o.Second.Size = 4*page, 0 }, abi.Trap, "has shrunk"},
		{"outside", func(o *order) { o.First.Memory = 3*page + 1 }, abi.Trap, "must be in bounds"},
		{"moved outside", func(o *order) { o.Second.Memory = 1<<32 - 1 }, abi.Trap, "must be in bounds"},
		{"part of a page", func(o *order) { o.First.Size = 1 }, abi.Trap, "whole pages"},
		{"a global for the counter", func(o *order) { o.First.GlobalsSize = 16 }, abi.Trap, "their number is wrong"},
		{"globals outside", func(o *order) { o.Second.Globals = 4*page - 7 }, abi.Trap, "globals of an inner module"},
		{"frame outside", func(o *order) { o.Frame = 4*page - 175 }, abi.Trap, "out of bounds"},
		{"other module", func(o *order) { o.Module = 1 << 32 }, abi.Trap, "no inner module 4294967296"},
		{"crash in a callback", func(o *order) { o.Then = thenCrash }, abi.Trap, "unreachable"},
		{"loop", func(o *order) { o.Slots[0] = spin }, abi.Timeout, "deadline"},
		{"loop in a callback", func(o *order) { o.Then = thenSpin }, abi.Timeout, "deadline"},
		{"many stacks", func(o *order) { o.Then = thenNest }, abi.Memory, "memory limit"},
		{"a large stack", func(o *order) { o.Slots[0], o.Slots[1] = recurse, 1<<20 }, abi.Memory, "memory limit"},
	} {
		cfg := engine.Config{Memory: 1 << 20, CallDepth: 1 << 21}
		if tc.cause == abi.Timeout {
			cfg.Timeout = 20 * time.Millisecond
		}
		o := usual()
		tc.change(&o)
		if _, r := o.run(t, started(t, cfg, sibling)); r.End.Cause != tc.cause || !strings.Contains(r.End.Text, tc.text) {
			t.Errorf("%s: %+v, want %s with %q", tc.name, r.End, tc.cause, tc.text)
		}
	}
}

// The profiler runs the guest's code at any yield. This guest calls the sibling from there, and crashes in the callback.
func TestCallFromTheProfiler(t *testing.T) {
	m, err := newEngine(t, engine.Options{Profile: true}).Load(t.Context(), carrying(sibling), engine.Config{Timeout: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	for does, want := range map[uint64]string{spin: "only from " + inner.BackExport, writeTwice: "unreachable"} {
		c := &engine.Call{}
		record := m.Profiler(func(s engine.ProfileSample) {
			if len(s.Stack) > 0 && s.Stack[0].Function == "(unreadable stack)" {
				c.Stop(abi.Cancelled)
			}
		})
		o := usual()
		o.Slots[0], o.Slots[1], o.Then = does, 0, thenSpin
		record(func() {
			if _, r := o.runAs(t, m, c); r.End.Cause != abi.Trap || !strings.Contains(r.End.Text, want) {
				t.Errorf("%+v, want a trap with %q", r.End, want)
			}
		})
	}
}

// notTheHost fails if a run has ended because of a fault in the host.
func notTheHost(t *testing.T, r engine.Result) {
	t.Helper()
	if strings.Contains(r.End.Text, "runtime error") || strings.Contains(r.End.Text, "host error") {
		t.Fatalf("the host has failed: %+v", r.End)
	}
}

// Whatever a frame says, the sibling writes only where the frame has pointed.
func FuzzFrame(f *testing.F) {
	f.Add(uint32(page), uint32(2*page), uint32(212), uint32(page-1), uint32(0), byte(1), byte(2), byte(8), byte(thenReturn))
	f.Add(uint32(page), uint32(3*page), uint32(212), uint32(2*page-1), uint32(0), byte(2), byte(1), byte(8), byte(thenReturn))
	f.Add(uint32(0), uint32(0), uint32(0), uint32(6), uint32(176), byte(4), byte(4), byte(8), byte(thenNest))
	m := started(f, engine.Config{Timeout: 100 * time.Millisecond}, sibling)
	f.Fuzz(func(t *testing.T, first, second, globals, at, frame uint32, firstPages, secondPages, size, then byte) {
		o := order{Frame: frame, Then: uint32(then % thenSpin), Slots: [rewrite.InnerSlots]uint64{writeTwice, uint64(at)}}
		o.First = head{first, uint32(firstPages) * page, globals, uint32(size)}
		o.Second = head{second, uint32(secondPages) * page, globals, uint32(size)}
		_, r := o.run(t, m)
		notTheHost(t, r)
		const own = 1024 // the order and the guest's data
		changesOrder := frame != 0 || min(first+at, second+at) < own || globals < usual().First.Globals
		for i := own; i < len(r.Output) && !changesOrder; i++ {
			a := uint32(i)
			if r.Output[i] != 0 && a-first >= o.First.Size && a-second >= o.Second.Size && a-globals >= 8 {
				t.Fatalf("%+v has written to %d", o, i)
			}
		}
	})
}
