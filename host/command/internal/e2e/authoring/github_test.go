package authoring_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/plugins/examples/examplestest"
)

const githubConfig = `
[brokers.b]
driver = "embedded"
[queues.github]
broker = "b"
handler = "github"
[admin]
listen = "none"
`

// GitHub publishes examples of its webhook payloads. All of them go through the broker and the sample handler,
// unchanged, with the event's name in a header.
func TestGitHubWebhooks(t *testing.T) {
	payloads := examplestest.Payloads(t)
	s := sitetest.New(t, githubConfig)
	module, err := os.ReadFile(examplestest.Build(t, "github")["github"])
	if err != nil {
		t.Fatal(err)
	}
	hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "github", module)
	s.Start()
	client, err := admin.DialSocket(t.Context(), filepath.Join(s.Dir, "data", "guesthand.sock"))
	if err != nil {
		t.Fatal(err)
	}
	ms := make([]drivers.Message, len(payloads))
	for i, p := range payloads {
		ms[i] = drivers.Message{ID: fmt.Sprintf("%s-%s-%d", p.Event, p.Name, i), Job: "push", Payload: p.Body,
			Headers: drivers.Header{"X-GitHub-Event": {p.Event}}}
	}
	sent, err := client.Send(t.Context(), "github", ms)
	if err = errors.Join(err, drivers.FirstError(sent)); err != nil || len(sent) != len(ms) {
		t.Fatalf("%d of %d sent: %v", len(sent), len(ms), err)
	}
	hosttest.Eventually(t, sitetest.Patience, "all to be handled", func() bool { return s.Drained("github") })
	if dead := s.Dead("github"); len(dead) > 0 {
		t.Errorf("%d of %d died, the first %s: %s", len(dead), len(ms), dead[0].ID, dead[0].Reason)
	}
	rows := s.Runs("--outcome", "success", "-n", "1000")
	if len(rows) != len(ms) {
		t.Errorf("%d successes for %d payloads", len(rows), len(ms))
	}
	for _, r := range rows {
		if len(r.Result) == 0 || r.Job != "github" || r.Attempt != 1 {
			t.Errorf("%s: %+v", r.ID, r)
		}
	}
}
