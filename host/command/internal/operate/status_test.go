package operate

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestScriptsGetEachCustomersProblem(t *testing.T) {
	each := []host.Problem{problems.New(host.DeadLetter, "q", "sync", "bad row", time.Time{})}
	each[0].Owner = "acme"
	both := problems.WithSummary(each)
	for _, tt := range []struct {
		host         string
		plain        []host.Problem // its answer without all=true
		text, script string
	}{
		{"this release", both, "customers", "dead customers"},
		{"0.7.0", problems.Fold(both), "customers", "dead customers"},
		{"a limited token's", each, "dead", "dead"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			list := tt.plain
			if r.URL.Query().Get("all") == "true" {
				list = each
			}
			if err := json.NewEncoder(w).Encode(api.ListOf(list)); err != nil {
				t.Error(err)
			}
		}))
		defer server.Close()
		client, err := admin.NewClient(server.URL, "")
		if err != nil {
			t.Fatal(err)
		}
		for forScripts, want := range map[bool]string{false: tt.text, true: tt.script} {
			all, err := selectProblems(t.Context(), client, problemFilter{}, forScripts)
			var kinds []string
			for _, p := range all {
				kinds = append(kinds, string(p.Kind))
			}
			if got := strings.Join(kinds, " "); err != nil || got != want {
				t.Errorf("%s host, for scripts %t: got %q, %v; want %q", tt.host, forScripts, got, err, want)
			}
		}
	}
}

// A producer chooses the job of a message. Its text must not become a part of a command.
func TestAdviceQuotes(t *testing.T) {
	for _, tt := range []struct {
		problem   host.Problem
		job, want string
	}{
		{host.Problem{Kind: host.NoHandler}, "orders", "to add one: guesthand deploy orders.wasm"},
		{host.Problem{Kind: host.NoHandler}, "", ""},
		{host.Problem{Kind: host.NoHandler}, "a b;echo hi", "no module can have this name: correct the producer, or route the name in the queue's jobs"},
		{host.Problem{Kind: host.Failing}, "$(echo hi)", "to read the errors: guesthand runs --job '$(echo hi)'"},
		{host.Problem{Kind: host.Paused}, "a>b", "to resume it: guesthand resume 'q/a>b'"},
	} {
		p := tt.problem
		p.Queue, p.Job = "q", tt.job
		if got := advice(p, allRights); got != tt.want {
			t.Errorf("got %s\nwant %s", got, tt.want)
		}
	}
}

func TestPagesAndNotesAreMarked(t *testing.T) {
	restored := problems.New(problems.Restored, "", "", "it has gone back", time.Time{})
	restored.Past = true
	var text strings.Builder
	err := printStatus(&text, []host.Problem{restored, problems.New(problems.Lacking, "", "job", "it lacks a package", time.Time{}),
		problems.New(problems.Starting, "", "", "slow starts", time.Time{})}, allRights)
	want := "page: it has gone back\n    when you have dealt with it: guesthand acknowledge " + restored.ID +
		"\n\njob: it lacks a package\n\nnote: slow starts\n"
	if err != nil || text.String() != want {
		t.Errorf("got %q, %v\nwant %q", text.String(), err, want)
	}
}

func TestAHostThatHangsIsAPage(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer server.Close()
	client, err := admin.NewClient(server.URL, "")
	if err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, time.Minute, "one page", func() bool { // a busy machine may not connect in time
		all, err := problemsSoon(t, client)
		return err == nil && len(all) == 1 && all[0].Severity == problems.Page
	})
}

func TestAHostWithoutAConnectionIsUnreachable(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the handshake of TLS never ends
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	client, err := admin.NewClient("https://"+silent.Addr().String(), "")
	if err != nil {
		t.Fatal(err)
	}
	all, err := problemsSoon(t, client)
	if code, _ := cli.Classify(err); code != cli.ExitUnreachable {
		t.Errorf("got %+v, %v; want the exit status %d", all, err, cli.ExitUnreachable)
	}
}

// problemsSoon asks with a deadline that stands in for hangsAfter.
func problemsSoon(t *testing.T, client *admin.Client) ([]host.Problem, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	return selectProblems(ctx, client, problemFilter{}, false)
}

func TestAdviceStaysWithinTheToken(t *testing.T) {
	reader := api.Caller{Roles: api.Read, Places: []string{"q/job"}}
	team := api.Caller{Roles: api.Read | api.Operate | api.Deploy, Places: reader.Places}
	for _, tt := range []struct {
		kind               host.ProblemKind
		forReader, forTeam string
	}{
		{host.DeadLetter, "to list them: guesthand dead list q", "to try one: guesthand dead replay q --cause c --limit 1"},
		{host.NoHandler, "", "to add one: guesthand deploy job.wasm"},
		{host.Paused, "", "to resume it: guesthand resume q/job"},
	} {
		p := host.Problem{Kind: tt.kind, Past: true}
		p.ID, p.Queue, p.Job, p.Example = "c", "q", "job", "m"
		checktest.Equal(t, string(tt.kind), []string{advice(p, reader), advice(p, team), toAcknowledge(p, team)}, []string{tt.forReader, tt.forTeam, ""})
	}
}
