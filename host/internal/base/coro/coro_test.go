package coro_test

import (
	"runtime"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/coro"
)

func TestCallerMayLockAndUnlockItsThread(t *testing.T) {
	runtime.LockOSThread()
	next, stop := coro.Pull(slices.Values([]int{1, 2, 3}))
	first, _ := next()
	runtime.UnlockOSThread()
	got := []int{first}
	for v, ok := next(); ok; v, ok = next() {
		got = append(got, v)
	}
	stop()
	if _, ok := next(); ok || !slices.Equal(got, []int{1, 2, 3}) {
		t.Errorf("got %v, and more after the end: %t; want 1, 2, 3", got, ok)
	}
}

func TestStop(t *testing.T) {
	for steps, want := range [][]bool{nil, {false, false}, {true, false, false}} {
		var answers []bool
		next, stop := coro.Pull(func(yield func(int) bool) {
			for len(answers) == 0 || answers[len(answers)-1] {
				answers = append(answers, yield(0))
			}
			answers = append(answers, yield(0))
		})
		for range steps {
			next()
		}
		stop()
		stop()
		if _, ok := next(); ok || !slices.Equal(answers, want) {
			t.Errorf("after %d steps, yield has returned %v, and next %t; want %v and false", steps, answers, ok, want)
		}
	}
}

func TestCallerGetsThePanic(t *testing.T) {
	next, stop := coro.Pull(func(func(int) bool) { panic("bug") })
	defer func() {
		if got := recover(); got != "bug" {
			t.Errorf("the caller has got %v, want the panic", got)
		}
		stop()
	}()
	next()
}
