package operate

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// twoHosts returns the versions of a shared job whose version 2 should serve on the hosts a and b.
func twoHosts(a, b shipping.State) shipping.Versions {
	return shipping.Versions{Shared: true, Serving: 2,
		Hosts: []shipping.HostState{{Worker: "a", State: a, Why: "a's\x1breason"}, {Worker: "b", State: b, Why: "b's reason"}}}
}

// rolloutWith returns a rollout whose host gives these answers. The context ends when the rollout asks for more.
func rolloutWith(t *testing.T, answers []shipping.Versions) (ctx context.Context, r *rollout, asked *atomic.Int32) {
	ctx, interrupt := context.WithCancel(t.Context())
	t.Cleanup(interrupt)
	asked = new(atomic.Int32)
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := int(asked.Add(1))
		if n > len(answers) {
			interrupt()
			<-r.Context().Done()
		} else if err := json.NewEncoder(w).Encode(answers[n-1]); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(host.Close)
	client, err := admin.NewClient(host.URL, "")
	if err != nil {
		t.Fatal(err)
	}
	return ctx, &rollout{client: client, job: "j"}, asked
}

func TestCanaryIsCalledLoadedOnlyWhenEachHostHasIt(t *testing.T) {
	for _, tc := range []struct {
		other      shipping.State
		incomplete string
		want       bool
	}{{shipping.Ready, "", true}, {shipping.LeftOut, "", true}, {shipping.Loading, "", false}, {shipping.Refused, "", false}, {shipping.Ready, "no broker", false}} {
		seen := twoHosts(shipping.Ready, tc.other)
		seen.Canary, seen.Incomplete = &record.Canary{ID: "c", State: record.Running}, tc.incomplete
		ctx, r, _ := rolloutWith(t, []shipping.Versions{seen})
		err := r.followCanary(ctx, "c", 3)
		if err == nil || slices.Contains(r.notes, "the hosts have loaded the canary") != tc.want {
			t.Errorf("%+v: followCanary() = %v, with the notes %q", tc, err, r.notes)
		}
	}
}

func TestAwaitHosts(t *testing.T) {
	const ready, loading, refused, leftOut = shipping.Ready, shipping.Loading, shipping.Refused, shipping.LeftOut
	hidden := twoHosts(ready, ready)
	hidden.Incomplete = "no broker"
	hiddenUnshared := hidden
	hiddenUnshared.Shared = false
	replaced := twoHosts(ready, ready)
	replaced.Serving = 3
	type answers = []shipping.Versions
	for name, tt := range map[string]struct {
		answers       answers // the command must read all of them, and is interrupted if it asks for more
		firstHostOnly bool
		fault, note   string
	}{
		"waits for all":           {answers: answers{twoHosts(loading, loading), twoHosts(ready, loading), twoHosts(ready, ready)}},
		"refusal after the rest":  {answers: answers{twoHosts(refused, loading), twoHosts(refused, ready)}, fault: "host a refuses the change of j, and serves what it had: a's·reason"},
		"left out":                {answers: answers{twoHosts(ready, leftOut)}, note: "host b is left out: b's reason"},
		"replaced":                {answers: answers{twoHosts(ready, loading), replaced}, fault: "a later change has made version 3"},
		"hidden for a while":      {answers: answers{hidden, twoHosts(ready, ready)}},
		"hidden to the end":       {answers: answers{hidden}, fault: "not all hosts can be seen: no broker"},
		"hidden, but not shared":  {answers: answers{hiddenUnshared}, note: "only this host was changed, and the other hosts could not be listed: no broker"},
		"loading to the end":      {answers: answers{twoHosts(ready, loading)}, fault: "still loading: b (b's reason)"},
		"dev ignores other hosts": {answers: answers{twoHosts(loading, refused), twoHosts(ready, refused)}, firstHostOnly: true},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, r, asked := rolloutWith(t, tt.answers)
			r.firstHostOnly = tt.firstHostOnly
			err := r.awaitHosts(ctx, 2)
			status, _ := cli.Classify(err)
			if (err == nil) != (tt.fault == "") || !strings.Contains(fmt.Sprint(err), tt.fault) || status != cli.ExitNotFine {
				t.Errorf("awaitHosts() = %v with status %d, want the fault %q", err, status, tt.fault)
			}
			if int(asked.Load()) < len(tt.answers) {
				t.Errorf("awaitHosts() returned after %d answers, want %d", asked.Load(), len(tt.answers))
			}
			if tt.note != "" && !slices.Contains(r.notes, tt.note) {
				t.Errorf("awaitHosts() noted %q, want %q", r.notes, tt.note)
			}
		})
	}
}
