package operating_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const deadConfig = `
%s
[queues.q]
broker = "b"
lease = "5s"
retry = { max_attempts = 2, base = "10ms", max_delays = 2 }
[handlers.puppet]
timeout = "400ms"
[admin]
listen = "none"
`

// An error text of a handler cannot send control characters to the terminal.
func TestHandlersSteerNoTerminal(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\nretry = {}\n[admin]\nlisten = \"none\"\n")
	s.Puppet("puppet")
	s.Start()
	_, shown, _ := s.Do("send", "q", "puppet", "--payload", "12;\x1b[2Jgone", "--wait")
	rows := s.Runs()
	if len(rows) != 1 || !strings.Contains(rows[0].Error, "\x1b") {
		t.Fatalf("%+v", rows)
	}
	shown += s.Must("runs") + s.Must("dead", "list", "q") + s.Must("dead", "show", "q", rows[0].ID)
	if strings.Contains(shown, "\x1b") || strings.Count(shown, "gone") < 4 {
		t.Errorf("%q", shown)
	}
}

// Every outcome, as a user sees it. A replayed dead letter gets a new retry budget, but its attempts are
// counted on.
func TestOutcomesAndReplay(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		s := sitetest.New(t, fmt.Sprintf(deadConfig, broker))
		s.Puppet("puppet")
		s.Start()
		digest := s.Digest("puppet")
		ids := make([]string, len(sitetest.Ends))
		for i, e := range sitetest.Ends {
			ids[i] = s.Send(e.Payload)
		}
		s.Idle()
		letters := s.Dead("q")
		for i, e := range sitetest.Ends {
			e.Check(t, s.Runs("--id", ids[i]), sitetest.Of(letters, ids[i]), digest, 1)
		}

		s.Must("dead", "replay", "q", "--all")
		s.Idle()
		again := s.Dead("q")
		if len(again) != len(letters) {
			t.Errorf("%d dead letters after a replay of %d", len(again), len(letters))
		}
		for i, e := range sitetest.Ends {
			if e.Reason == "" {
				continue
			}
			mine := sitetest.Of(again, ids[i])
			e.Check(t, s.Runs("--id", ids[i]), mine, digest, e.Runs+1)
			if mine[0].Replays != 1 || mine[0].Entry == sitetest.Of(letters, ids[i])[0].Entry {
				t.Errorf("%s: %+v", e.Payload, mine[0])
			}
		}
	})
}

// Dead letters can be shown, replayed and dropped by entry and by message id.
func TestDeadLettersByName(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		s := sitetest.New(t, fmt.Sprintf(deadConfig, broker))
		s.Puppet("puppet")
		s.Start()
		id := s.Send("12;hopeless|0")
		other := s.Send("12;hopeless too")
		s.Idle()
		letters := s.Dead("q")
		if len(letters) != 2 || letters[0].ID != id || letters[1].ID != other {
			t.Fatalf("%+v", letters)
		}
		for _, name := range []string{id, letters[0].Entry} {
			shown := sitetest.Lines[drivers.DeadLetter](t, s.Must("dead", "show", "q", name, "--json"))
			if len(shown) != 1 || shown[0].Entry != letters[0].Entry || string(shown[0].Payload) != "12;hopeless|0" {
				t.Errorf("show %s: %+v", name, shown)
			}
			if text := s.Must("dead", "show", "q", name); !strings.Contains(text, "permanent: hopeless") || !strings.Contains(text, id) {
				t.Errorf("show %s:\n%s", name, text)
			}
		}
		for _, name := range []string{".", "..", "1"} { // they could be taken for a part of a path, or for an entry
			if _, stderr, status := s.Do("dead", "drop", "q", name); status != sitetest.ExitNotFine || len(s.Dead("q")) != 2 {
				t.Fatalf("drop %s: status %d, %s", name, status, stderr)
			}
		}
		s.Must("dead", "replay", "q", letters[0].Entry, id) // the same dead letter twice
		s.Idle()
		rows := s.Runs("--id", id)
		if len(rows) != 2 || rows[0].Attempt != 2 || rows[0].Outcome != "success" || rows[0].Settlement != ledger.Acked {
			t.Errorf("replayed: %+v", rows)
		}
		s.Must("dead", "drop", "q", other)
		if left := s.Dead("q"); len(left) != 0 {
			t.Errorf("left: %+v", left)
		}
		for _, verb := range []string{"show", "replay", "drop"} {
			_, stderr, status := s.Do("dead", verb, "q", other)
			if status != sitetest.ExitNotFine || !strings.Contains(stderr, "queue q has no dead letter "+other) {
				t.Errorf("%s of one that is gone: status %d, %s", verb, status, stderr)
			}
		}
		if rows := s.Runs("--id", other); len(rows) != 1 {
			t.Errorf("dropped, and run again: %+v", rows)
		}
	})
}
