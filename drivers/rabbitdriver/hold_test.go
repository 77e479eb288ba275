package rabbitdriver

import (
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// TestHops sends delays through the hold queues. They are never too early, late by a second or 5 % at most, and
// take few hops.
func TestHops(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		whole := time.Duration(rapid.Int64Range(1, int64(365*24*time.Hour)).Draw(t, "delay"))
		maximum := rapid.IntRange(0, maxStep).Draw(t, "longest")
		waited, hops := time.Duration(0), 0
		for waited < whole && hops < 40 {
			waited += holdTime(hop(whole-waited, whole, maximum)) + spare
			hops++
		}
		longest := int(whole / holdTime(maximum))
		if late := waited - whole; waited < whole && hops < 40 || late > max(time.Second, whole/overshoot)+spare {
			t.Fatalf("%s waits %s in %d hops", whole, waited, hops)
		}
		if hops > longest+6 {
			t.Fatalf("%s takes %d hops of at most %s", whole, hops, holdTime(maximum))
		}
	})
}

// A delay that a hold queue has exactly takes one hop, although its end is rounded up.
func TestHopExactly(t *testing.T) {
	for _, seconds := range []int{1, 2, 4, 64} {
		whole := time.Duration(seconds) * time.Second
		if got := holdTime(hop(whole+999*time.Microsecond, whole, maxStep)); got != whole {
			t.Errorf("%s is held for %s", whole, got)
		}
	}
}

// The driver asks for a missing hold queue once a minute, until the queue is made.
func TestMissingHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h holds
		for _, c := range []struct {
			what string
			do   func()
			want bool
		}{
			{"not asked for", func() {}, false}, {"missing", func() { h.miss(3) }, true},
			{"a while ago", func() { time.Sleep(missingFor) }, false},
			{"missing again", func() { h.miss(3) }, true}, {"made", func() { h.add(3, nil) }, false},
		} {
			if c.do(); h.isMissing(3) != c.want {
				t.Errorf("%s: missing is %t", c.what, !c.want)
			}
		}
	})
}

func TestMaxStepFor(t *testing.T) {
	for limit, want := range map[time.Duration]int{
		time.Millisecond: 0, time.Second: 0, 3 * time.Second: 1, 4 * time.Second: 2, 1000 * 24 * time.Hour: maxStep,
	} {
		if got := maxStepFor(limit); got != want {
			t.Errorf("%s: %d, want %d", limit, got, want)
		}
	}
}

// The arguments of a new queue depend on the broker's version, because it refuses unknown ones for the type of
// queue.
func TestArguments(t *testing.T) {
	day := int64(24 * 60 * 60 * 1000)
	for _, c := range []struct {
		version, kind string
		wait, limit   any // of the work queue; the hold queue always has the limit of a quorum queue
		hold          any
	}{
		{"3.10.8", typeQuorum, nil, nil, nil}, {"3.12.0", typeQuorum, day, nil, nil},
		{"3.13.7", typeQuorum, day, nil, nil},
		{"4.1.2", typeQuorum, day, int32(-1), int32(-1)}, {"3.12.0", typeClassic, nil, nil, nil},
		{"4.3.0", typeClassic, nil, nil, int32(-1)},
		{"", typeQuorum, nil, nil, nil},
	} {
		tp := &topology{scope: &scope{n: names{kind: c.kind, work: "work"}}, version: c.version}
		if a := tp.workArgs(); a[argConsumerWait] != c.wait || a[argDeliveryLimit] != c.limit {
			t.Errorf("%s %s: %v", c.version, c.kind, a)
		}
		if a := tp.deadArgs(); a[argConsumerWait] != nil || a[argDeliveryLimit] != c.limit { // no consumer
			t.Errorf("%s %s: %v", c.version, c.kind, a)
		}
		if a := tp.holdArgs(1); a[argConsumerWait] != nil || a[argDeliveryLimit] != c.hold || a[argType] != typeQuorum {
			t.Errorf("%s %s: %v", c.version, c.kind, a)
		}
	}
}

// A worker that stops cancels its consumer at the time quiet after its last retry. If the retry came back just then, the
// broker would count a stall.
func TestQuietIsNoHoldTime(t *testing.T) {
	for step := range maxStep + 1 {
		if apart := (holdTime(step) - quiet).Abs(); apart < 500*time.Millisecond {
			t.Errorf("quiet is only %s from the hold of %s", apart, holdTime(step))
		}
	}
}
