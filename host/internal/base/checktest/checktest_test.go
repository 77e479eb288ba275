package checktest_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// recorder notes a failure, and lets the test go on.
type recorder struct {
	testing.TB
	said string
}

func (r *recorder) Errorf(format string, args ...any) { r.said += fmt.Sprintf(format, args...) }
func (r *recorder) Fatalf(format string, args ...any) { r.Errorf("fatal: "+format, args...) }

func TestFailures(t *testing.T) {
	paused, saved, runs := true, false, []int{1, 2}
	for want, check := range map[string]func(testing.TB){
		"state = [true false], want [true true]\nsaved = false, want true": func(t testing.TB) {
			checktest.Equal(t, "state", []bool{paused, saved}, []bool{true, true})
		},
		"state = [2 true], want [3 false]\nlen(runs) = 2, want 3\npaused = true, want false": func(t testing.TB) {
			checktest.Same(t, "state",
				[2]any{len(runs), paused}, [2]any{3, false})
		},
		"state = [2 false], want \"[2 true]\"\nlen(runs) = 2\n!paused = false": func(t testing.TB) {
			helper := func(got, want any) { checktest.Prints(t, "state", got, want) }
			helper([]any{len(runs), !paused}, "[2 true]")
		},
		"runs = [1 2], want [1 3]": func(t testing.TB) { checktest.Equal(t, "runs", runs, []int{1, 3}) },
		"list = [1 2], want [2]":   func(t testing.TB) { checktest.Equal(t, "list", []int{1, 2}, []int{2}) },
		"error = a, want a":        func(t testing.TB) { checktest.Same(t, "error", errors.New("a"), errors.New("a")) },
		"wait = 1s, want 2s to 3s": func(t testing.TB) { checktest.Between(t, "wait", time.Second, 2*time.Second, 3*time.Second) },
		"wait = 4s, want 2s to 3s": func(t testing.TB) { checktest.Between(t, "wait", 4*time.Second, 2*time.Second, 3*time.Second) },
		"fatal: getting a int: no": func(t testing.TB) { checktest.Must(1, errors.New("no"))(t) },
		"": func(t testing.TB) {
			checktest.Equal(t, "error", errors.New("a"), errors.New("a"))
			checktest.Prints(t, "runs", runs, "[1 2]")
			checktest.Between(t, "wait", checktest.Must(time.Second, nil)(t), time.Second, time.Second)
		},
	} {
		r := &recorder{TB: t}
		if check(r); r.said != want {
			t.Errorf("the check said %q, want %q", r.said, want)
		}
	}
}
