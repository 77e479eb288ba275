package capabilities_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Messages, values and state work the same on every broker. All subtests share one broker. They stop their
// hosts cleanly, because a killed host would keep the messages that the broker was just delivering.
func TestEffectsOnEveryBroker(t *testing.T) {
	t.Parallel()
	for name, b := range sitetest.EveryBroker {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broker := b.Start(t)
			t.Run("state", func(t *testing.T) { stateCounts(t, name, broker) })
			t.Run("follow-ups", func(t *testing.T) { followUps(t, broker) })
			if noValues(name) {
				t.Run("store", func(t *testing.T) { valuesInTheStore(t, broker) })
			}
			t.Run("keys", func(t *testing.T) { keys(t, !noValues(name), broker) }) // leaves messages behind
		})
	}
}

// noValues reports whether a broker stores no values. Such brokers also ignore the keys of messages.
func noValues(name string) bool { return name == "rabbitmq" || name == "sqs" || name == "cloudflare" }

// A polling handler counts its delays in its state. The count is right even with a second such message, and
// after a restart if the broker survives it.
func stateCounts(t *testing.T, name, broker string) {
	const delays = 6
	s := sitetest.New(t, broker+"[queues.q]\nbroker = \"b\"\nlease = \"75s\"\nretry = { max_attempts = 2, base = \"10ms\" }\n[admin]\nlisten = \"none\"\n")
	s.Effects("poll")
	p := s.Start()
	polling := payload(s, hosttest.Op('t', "", delays, ""))
	ids := strings.Fields(s.Must("send", "q", "poll", "--payload", polling, "--count", "2"))
	if name != "memory" {
		hosttest.Eventually(t, 3*sitetest.Patience, "some runs", func() bool { return len(s.Runs("--id", ids[0])) > 1 })
		p.Stop()
		p = s.Start()
	}
	for _, id := range ids {
		var rows []ledger.Row
		hosttest.Eventually(t, 3*sitetest.Patience, "the end of "+id, func() bool {
			rows = s.Runs("--id", id)
			return len(rows) > delays && rows[0].Final() // a row waits for the broker, so the next one may come first
		})
		ended, delayed := rows[0], 0
		for _, r := range rows {
			if r.Outcome == "delay" {
				delayed++
			}
		}
		if got := hosttest.Results(ended.Result); ended.Outcome != "success" || !slices.Equal(got, []int32{delays}) || delayed != delays {
			t.Errorf("it counted %v in %d delays: %s", got, delayed, sitetest.History(rows, 0))
		}
	}
	p.Stop()
}

// Follow-up messages are sent after a success, with their headers and delay. After a failure they are not sent.
func followUps(t *testing.T, broker string) {
	s := sitetest.New(t, broker+`
[queues.q]
broker = "b"
lease = "75s"
retry = {}
[handlers.a]
send = ["q"]
[admin]
listen = "none"
`)
	s.Effects("a")
	s.Puppet("puppet")
	p := s.Start()
	op := hosttest.Op
	send := op('s', "q puppet\nX-Odd.name~1: a b: \u00e4, \"c\"", 0, "0") + op('s', "q puppet\nDelay: 2s", 0, "12;told")
	began := time.Now()
	id := s.SendTo("q", "a", payload(s, send))
	failed := s.SendTo("q", "a", payload(s, send, op('r', "", 12, "")))
	var rows []ledger.Row
	hosttest.Eventually(t, 3*sitetest.Patience, "both to end", func() bool {
		rows = append(s.Runs("--id", id+".0"), s.Runs("--id", id+".1")...)
		return len(rows) == 2
	})
	if rows[0].Outcome != "success" || rows[1].Error != "permanent: told" || rows[1].Started.Sub(began) < 2*time.Second {
		t.Errorf("%+v", rows)
	}
	letter := sitetest.Of(s.Dead("q"), id+".1")
	if len(letter) != 1 || letter[0].Headers["Guesthand-Parent"] == nil {
		t.Errorf("dead letters %+v", letter)
	}
	if rows := append(s.Runs("--id", failed+".0"), s.Runs("--id", failed+".1")...); len(rows) != 0 {
		t.Errorf("sent by a run that failed: %+v", rows)
	}
	p.Stop()
}

// If a broker stores no values, [store] can name another broker that does.
func valuesInTheStore(t *testing.T, broker string) {
	config := broker + `
[brokers.s]
driver = "embedded"
[queues.q]
broker = "b"
lease = "75s"
retry = {}
[handlers.a]
kv = {}
[admin]
listen = "none"
`
	s := sitetest.New(t, config)
	s.Effects("a")
	create := payload(s, hosttest.Op('c', "k", 0, "v"))
	created := func() []int32 {
		return hosttest.Results([]byte(s.Must("send", "q", "a", "--payload", create, "--wait")))
	}
	if out := s.Must("check"); !strings.Contains(out, "cannot store values; name one that can under [store]") {
		t.Errorf("check does not report it: %s", out)
	}
	p := s.Start()
	if got := created(); !slices.Equal(got, []int32{abi.ErrNotGranted}) {
		t.Errorf("without a store: %v", got)
	}
	p.Stop()
	s.Write("config.toml", config+"[store]\nbroker = \"s\"\n")
	p = s.Start()
	s.Must("check") // does not open the store, which the host is using
	for _, want := range []int32{0, 1} {
		if got := created(); !slices.Equal(got, []int32{want}) {
			t.Errorf("kv_create: %v, want %d", got, want)
		}
	}
	p.Stop()
}

// The broker drops a second message with the same key. A broker without keys refuses such messages with an
// error.
func keys(t *testing.T, known bool, broker string) {
	s := sitetest.New(t, broker+"[queues.q]\nbroker = \"b\"\nhandler = \"absent\"\nlease = \"75s\"\nretry = {}\n[admin]\nlisten = \"none\"\n")
	s.Restless("no handler takes the messages")
	s.Start()
	for _, key := range [][]string{{"--key", "one"}, {"--header", "Guesthand-Key=one"}, {"--header", "guesthand-key=two"}, {"--key", "two"}} {
		_, stderr, status := s.Do(append([]string{"send", "q", "job"}, key...)...)
		if known && status != 0 || !known && (status != sitetest.ExitUsage || !strings.Contains(stderr, "not supported by this broker")) {
			t.Errorf("%q: status %d, %s", key, status, stderr)
		}
	}
	want := 0
	if known {
		want = 2
	}
	if n := s.Queue("q").Depth; n != want {
		t.Errorf("%d messages are there, want %d", n, want)
	}
}
