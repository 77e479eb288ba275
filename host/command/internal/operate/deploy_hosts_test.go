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
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// twoHosts returns the versions of a shared job whose version 2 should serve on the hosts a and b.
func twoHosts(a, b shipping.State) shipping.Versions {
	return shipping.Versions{Shared: true, Serving: 2,
		Hosts: []shipping.HostState{{Worker: "a", State: a, Why: "a's\x1breason"}, {Worker: "b", State: b, Why: "b's reason"}}}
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
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			var asked atomic.Int32
			host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				n := int(asked.Add(1))
				if n > len(tt.answers) {
					interrupt()
					<-r.Context().Done()
				} else if err := json.NewEncoder(w).Encode(tt.answers[n-1]); err != nil {
					t.Error(err)
				}
			}))
			defer host.Close()
			client, err := admin.NewClient(host.URL, "")
			if err != nil {
				t.Fatal(err)
			}
			r := &rollout{client: client, job: "j", firstHostOnly: tt.firstHostOnly}
			err = r.awaitHosts(ctx, 2)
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
