package operating_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestPeriodsOfCommands(t *testing.T) {
	t.Parallel()
	s, _ := keepingSite(t, "")
	first := ranWith(s, "echo", nil, `{"order":1}`)
	finished := s.Runs("--id", first)[0].Finished
	hosttest.Eventually(t, sitetest.Patience, "the next millisecond", func() bool { return time.Since(finished) > time.Millisecond })
	second := ranWith(s, "echo", nil, `{"order":2}`)
	_, table, _ := strings.Cut(s.Must("runs", "-n", "1"), "\n")
	printed := strings.Join(strings.Fields(table)[:2], " ")
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{"--since", printed}, second},
		{[]string{"--until", printed}, first},
		{[]string{"--since", "yesterday", "--until", "9999-12-31"}, second + first},
		{[]string{"--since", "3600"}, second + first},
		{[]string{"--since", "31536000"}, second + first},
		{[]string{"--since", "20000000"}, second + first},
		{[]string{"--since", "20991231"}, ""},
		{[]string{"--since", fmt.Sprint(time.Now().Add(time.Hour).Unix())}, ""},
		{[]string{"--search", `"order": 2 `}, second},
	} {
		got := ""
		for _, r := range s.Runs(tt.args...) {
			got += r.ID
		}
		if got != tt.want {
			t.Errorf("runs %q lists %q, want %q", tt.args, got, tt.want)
		}
	}
	s.Says("runs --search 4711", 0, "there may have been one")
	s.Says("runs --since 2026-13-01", sitetest.ExitUsage, "is not a time")
	s.Says("runs --since 1h --until 2h", sitetest.ExitUsage, "is not before --until")
	s.Says("logs -f --until today", sitetest.ExitUsage, "does not work with --until")
	s.Says("logs --until yesterday", 0, "no lines match")
	s.Says("usage --since yesterday", 0, "runs: 2")
}

func TestKeptResultOutlivesItsHost(t *testing.T) {
	t.Parallel()
	config := sitetest.EveryBroker["nats"].Start(t) + "[admin]\nlisten = 'none'\n[queues.q]\nbroker = 'b'\n"
	gone, next := sitetest.New(t, config), sitetest.New(t, config)
	gone.Puppet("job")
	host := gone.Start()
	id := strings.TrimSpace(gone.Must("send", "q", "job", "--payload", "headers", "--header", "Parcel=shipped"))
	gone.Ran(id)
	host.Stop()
	next.Says("runs --id "+id, 0, "the message's kept result", "success", "    | Parcel=shipped")
	next.Start()
	next.Says("runs --id "+id, 0, "the message's kept result", "success", "    | Parcel=shipped")
	if rows := next.Runs("--id", id, "--outcome", "retry"); len(rows) > 0 {
		t.Errorf("a filter for other runs lists %+v", rows)
	}
}
