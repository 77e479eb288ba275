package brokers_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// The same handler and the same messages have the same results on every broker.
func TestSameTableOnEveryBroker(t *testing.T) {
	t.Parallel()
	messages := []struct{ name, payload string }{
		{"success", "0"},
		{"fails twice", "1;out of order|1;still|0"},
		{"retry after", "10 200;wait for it|0"},
		{"delayed twice", "11 200|11 200|0"},
		{"delayed, then exhausted", "11 200|1;a|1;b|1;c"},
		{"permanent", "12;no such order"},
		{"trap", "trap|0"},
		{"state", "state"},
		{"reject", "13;not mine"},
	}
	want := strings.TrimLeft(`
success: 1 success/acked
fails twice: 1 retry/retried, 2 retry/retried, 3 success/acked
retry after: 1 retry-after/retried, 2 success/acked
delayed twice: 1 delay/delayed, 2 delay/delayed, 3 success/acked
delayed, then exhausted: 1 delay/delayed, 2 retry/retried, 3 retry/retried, 4 retry/retried, 5 retry/dead
permanent: 1 permanent/dead
trap: 1 retry/retried, 2 success/acked
state: 1 retry/retried, 2 retry/retried, 3 retry/retried, 4 success/acked
reject: 1 reject/rejected
dead: delayed, then exhausted: max attempts (4) exhausted after failure 4: retry: c; 4 failures, 1 delays, 0 stalls, attempt 5
dead: permanent: permanent: no such order; 1 failures, 0 delays, 0 stalls, attempt 1
replayed: 6 retry/retried, 7 retry/retried, 8 retry/retried, 9 retry/dead; 4 failures, 0 delays, attempt 9, 1 replays
`, "\n")
	for name, broker := range sitetest.EveryBroker {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := sitetest.New(t, broker.Start(t)+"[queues.q]\nbroker = \"b\"\nlease = \"75s\"\nretry = { max_attempts = 4, base = \"50ms\", max = \"100ms\" }\n[admin]\nlisten = \"none\"\n")
			s.Puppet("puppet")
			s.Start()
			ids := map[string]string{}
			for _, m := range messages {
				ids[m.name] = s.SendTo("q", "puppet", m.payload)
			}
			var table strings.Builder
			for _, m := range messages {
				hosttest.Eventually(t, 3*sitetest.Patience, "the end of "+m.name, func() bool {
					rows := s.Runs("--id", ids[m.name])
					return len(rows) > 0 && rows[0].Final()
				})
				fmt.Fprintf(&table, "%s: %s\n", m.name, sitetest.History(s.Runs("--id", ids[m.name]), 0))
			}
			letters := s.Dead("q")
			byID := map[string]string{}
			for _, l := range letters {
				byID[l.ID] = fmt.Sprintf("%s; %d failures, %d delays, %d stalls, attempt %d", l.Reason, l.Tally.Failures, l.Tally.Delays, l.Tally.Stalls, l.LastAttempt())
			}
			for _, m := range messages {
				if text, ok := byID[ids[m.name]]; ok {
					fmt.Fprintf(&table, "dead: %s: %s\n", m.name, text)
				}
			}
			id := ids["delayed, then exhausted"]
			shown := s.Must("dead", "show", "q", id)
			for _, part := range []string{id, "puppet", "max attempts (4) exhausted after failure 4: retry: c", "11 200|1;a|1;b|1;c"} {
				if !strings.Contains(shown, part) {
					t.Errorf("dead show has no %q:\n%s", part, shown)
				}
			}
			s.Must("dead", "replay", "q", id)
			hosttest.Eventually(t, 3*sitetest.Patience, "the replay's end", func() bool {
				rows := s.Runs("--id", id)
				return rows[0].Settlement == ledger.DeadLettered && rows[0].Attempt == 9
			})
			for _, l := range s.Dead("q") {
				if l.ID == id {
					fmt.Fprintf(&table, "replayed: %s; %d failures, %d delays, attempt %d, %d replays\n", sitetest.History(s.Runs("--id", id), 6), l.Tally.Failures, l.Tally.Delays, l.LastAttempt(), l.Replays)
				}
			}
			if got := table.String(); got != want {
				t.Errorf("got\n%s\nwant\n%s", got, want)
			}
			for _, l := range s.Dead("q") {
				s.Must("dead", "drop", "q", l.Entry)
			}
			if n := len(s.Dead("q")); n != 0 {
				t.Errorf("%d dead letters after all were dropped", n)
			}
			if broker.Returns {
				s.Restless("the rejected message is still in the queue")
				return
			}
			hosttest.Eventually(t, time.Minute, "an empty queue", func() bool { return s.Drained("q") })
		})
	}
}
