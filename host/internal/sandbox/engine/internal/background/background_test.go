package background_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/background"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestSendsCannotMultiplyForEver(t *testing.T) {
	const total = 5000
	b := background.NewSendBudget(total)
	queue := make([]drivers.Message, 1)
	for i := 0; i < len(queue) && i < 2*total; i++ {
		b.Inherit(queue[i].Headers)
		for range 2 {
			var m drivers.Message
			if b.Spend(&m) == nil {
				queue = append(queue, m)
			}
		}
	}
	if got := len(queue) - 1; got != total {
		t.Errorf("%d messages have followed, want %d", got, total)
	}
}

func TestSpend(t *testing.T) {
	b := background.NewSendBudget(10000)
	spend := func() (allowance int, place string) {
		var m drivers.Message
		if err := b.Spend(&m); err != nil {
			t.Fatal(err)
		}
		place, _ = m.Headers.Get(tree.Header)
		return m.Headers.Count(abi.HeaderFollowUps), place
	}
	first, firstTree := spend()
	second, secondTree := spend()
	if first != 10 || second != 9 || firstTree == "" || firstTree != secondTree {
		t.Errorf("the allowances are %d and %d in the trees %q and %q, want 10 and 9 in one tree", first, second, firstTree, secondTree)
	}
	given := first + second
	var m drivers.Message
	for b.Spend(&m) == nil {
		given += m.Headers.Count(abi.HeaderFollowUps)
	}
	if given > 5000 || !errors.Is(b.Spend(&m), capability.ErrTooLarge) {
		t.Errorf("%d were given away, and then Spend() = %v; want at most half, and ErrTooLarge", given, b.Spend(&m))
	}
	b.Refill()
	allowance, place := spend()
	if allowance != 10 || place == firstTree {
		t.Errorf("after Refill, the allowance is %d in the tree %q, want 10 in a new tree", allowance, place)
	}
	one := drivers.Header{}
	one.Set(abi.HeaderFollowUps, "1")
	b.Inherit(one)
	if _, next := spend(); next != place {
		t.Errorf("after an allowance of 1, the tree is %q, want still %q", next, place)
	}
}

func TestSpendWithoutBound(t *testing.T) {
	var m drivers.Message
	b := background.NewSendBudget(0)
	if err := b.Spend(&m); err != nil || m.Headers != nil {
		t.Errorf("Spend() = %v with the headers %v, want nil and none", err, m.Headers)
	}
}

func TestCPUBudget(t *testing.T) {
	var b background.CPUBudget
	now := time.Now()
	charge := func(what string, computed, want time.Duration) {
		t.Helper()
		if got := b.Charge(now, computed); got != want {
			t.Errorf("%s: Charge(%s) = %s, want %s", what, computed, got, want)
		}
	}
	charge("the burst", time.Second, 0)
	charge("beyond the burst", 100*time.Millisecond, time.Second)
	b.Waive(time.Second)
	charge("after Waive", 0, 0)
	now = now.Add(time.Hour)
	charge("an hour later, when only the burst is saved up", 2*time.Second, 10*time.Second)
}

func TestRoundIsOver(t *testing.T) {
	const ms = time.Millisecond
	type round = background.Round
	for r, want := range map[round]bool{
		{NextTimer: -1}:                                               true,
		{NextTimer: 0}:                                                false,
		{NextTimer: -1, Runnable: true}:                               false,
		{NextTimer: -1, Writing: true, Took: 4000 * ms}:               false,
		{NextTimer: -1, Writing: true, Took: 4001 * ms}:               true,
		{NextTimer: -1, Reading: true, Took: 2000 * ms}:               false,
		{NextTimer: -1, Reading: true, Took: 2001 * ms}:               true,
		{NextTimer: 250 * ms}:                                         true,
		{NextTimer: 249 * ms, Took: 1000 * ms}:                        false,
		{NextTimer: 249 * ms, Took: 1001 * ms}:                        true,
		{NextTimer: 249 * ms, Took: 250 * ms, SinceAnswer: time.Hour}: false,
		{NextTimer: 249 * ms, Took: 251 * ms, SinceAnswer: 251 * ms}:  true,
	} {
		if got := r.IsOver(); got != want {
			t.Errorf("%+v: IsOver() = %t, want %t", r, got, want)
		}
	}
}
