package samples

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"
)

type stack = []profile.Frame

var (
	uuid4   = profile.Frame{Function: "uuid4", File: "/uuid.py", Line: 7, Package: "uuid"}
	makeKey = profile.Frame{Function: "make_key", File: "/sdk/keys/__init__.py", Line: 5, Package: "sdk"}
	topOf   = profile.Frame{Function: "<module>", File: "/other/late.py", Line: 2, Package: "other"}
	create  = profile.Frame{Function: "Client.create", File: "/sdk/client.py", Line: 9, Package: "sdk"}
	handle  = profile.Frame{Function: "handle", File: "job.py", Line: 3, Own: true}
	inNPM   = profile.Frame{Function: "id", File: "../node_modules/@my/ids/index.js", Line: 4, Package: "@my/ids"}
)

func TestKeptDraws(t *testing.T) {
	const lacks = "draws 16 random bytes instead of 32, so messages would share the rest"
	const allow = "; if no message makes an id, key or nonce from them, set random_at_start = "
	once, each := stack{uuid4, makeKey, create, handle}, stack{uuid4, create, handle}
	bySDK := lacks + ", drawn by job.py:3 through sdk (sdk/keys/__init__.py:5)"
	for _, tt := range []struct {
		name   string
		kept   stack
		shared Shared
		shows  bool // in the result
		want   string
	}{
		{name: "nothing is listed", kept: once, shared: Shared{ByPackages: []string{""}}, want: bySDK + allow + `["sdk/keys/__init__.py:5"]`},
		{name: "a listed function", kept: once, shared: Shared{ByPackages: []string{"sdk.keys:make_key"}}},
		{name: "a listed file", kept: stack{inNPM, handle}, shared: Shared{ByPackages: []string{"@my/ids/index."}}},
		{name: "a listed line", kept: once, shared: Shared{ByOperator: []string{"sdk/keys/__init__.py:5"}}},
		{name: "a whole package", kept: once, shared: Shared{ByOperator: []string{"sdk"}}, want: bySDK + allow + `["sdk/keys/__init__.py:5", "sdk"]`},
		{name: "what a listed function imports", kept: stack{topOf, makeKey, handle}, shared: Shared{ByPackages: []string{"sdk.keys:"}},
			want: lacks + ", drawn by job.py:3 through other (other/late.py:2)" + allow + `["other/late.py:2"]`},
		{name: "a callback of a listed function", kept: stack{handle, makeKey}, shared: Shared{ByPackages: []string{"sdk.keys:"}},
			want: lacks + ", drawn by job.py:3" + allow + `["sdk/keys/__init__.py:5"]`},
		{name: "a line that also draws for each message", kept: each, want: lacks + ", drawn by job.py:3 through sdk (sdk/client.py:9)"},
		{name: "no script", want: lacks},
		{name: "a value that shows", kept: once, shows: true, want: bySDK + "; it also changes the result"},
		{name: "a listed value that shows", kept: once, shared: Shared{ByPackages: []string{"sdk."}}, shows: true, want: "changes the result"},
	} {
		got, err := Compare(func(seed int) (cold, warm *Trace, err error) {
			cold, warm = &Trace{Shared: tt.shared, Drawn: 32}, &Trace{Shared: tt.shared, Drawn: 16}
			cold.Drew(16, tt.kept)
			cold.Drew(16, each)
			warm.Drew(16, each)
			if tt.shows {
				cold.Add("the result", fmt.Sprint(seed), nil)
				warm.Add("the result", "kept", nil)
			}
			return cold, warm, nil
		})
		if got != tt.want || err != nil {
			t.Errorf("%s: Compare() = %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
}

func TestChangedCallIsLocated(t *testing.T) {
	got, err := Compare(func(seed int) (cold, warm *Trace, err error) {
		call := func(header http.Header) *Trace {
			trace := &Trace{Stack: func() stack { return stack{topOf, create, handle} }}
			trace.Call(&capability.Call{Name: "POST", Header: header}, capability.Role{Target: "/charges"})
			return trace
		}
		return call(http.Header{"Key": {fmt.Sprint(seed)}}), call(http.Header{"Key": {fmt.Sprint(seed + 100)}, "Last": {"private"}}), nil
	})
	const want = "changes the call POST /charges in its header Last, made by job.py:3 through sdk (sdk/client.py:9)"
	if got != want || err != nil {
		t.Errorf("Compare() = %q, %v; want %q", got, err, want)
	}
}
