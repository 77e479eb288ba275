package reuse_test

import (
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/reuse"
)

type instance struct {
	kind.Instance
	state kind.State
}

func (i instance) State() kind.State { return i.state }

func TestReusable(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct {
		cause abi.Cause
		state kind.State
		want  string
	}{
		{abi.Returned, kind.State{Size: 32 * mib, StartSize: mib, Limit: 64 * mib}, ""},
		{abi.Returned, kind.State{Size: 40 * mib, StartSize: 10 * mib, Limit: 64 * mib}, ""},
		{abi.Returned, kind.State{Size: 33 * mib, StartSize: 8 * mib, Limit: 64 * mib}, "its memory has grown to 33 MiB of 64 MiB (memory)"},
		{abi.Returned, kind.State{Size: 33 * mib, Limit: 64 * mib, Leftover: "a timer"}, "a timer"},
		{abi.Returned, kind.State{Leftover: "a timer"}, `a timer; instances = "worker" keeps connections and background work`},
		{abi.Timeout, kind.State{Leftover: "a timer"}, "a run has not returned: retry"},
	} {
		ok, reason := reuse.Kind.New(instance{state: tc.state}).Reusable(&abi.End{Cause: tc.cause})
		if reason != tc.want || ok != (tc.want == "") {
			t.Errorf("Reusable(%s) with %+v = %t, %q; want the reason %q", tc.cause, tc.state, ok, reason, tc.want)
		}
	}
}
