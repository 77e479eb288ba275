package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/ledger"
)

// Messages, values and state work the same on every broker. All subtests share one broker. They stop their
// hosts cleanly, because a killed host would keep the messages that the broker was just delivering.
func TestEffectsOnEveryBroker(t *testing.T) {
	t.Parallel()
	for name, b := range everyBroker {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broker := b.start(t)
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
	s := newSite(t, broker+"[queues.q]\nbroker = \"b\"\nlease = \"75s\"\nretry = { max_attempts = 2, base = \"10ms\" }\n[admin]\nlisten = \"none\"\n")
	s.effects("poll")
	p := s.start()
	polling := s.payload(hosttest.Op('t', "", delays, ""))
	ids := strings.Fields(s.must("send", "q", "poll", "--payload", polling, "--count", "2"))
	if name != "memory" {
		hosttest.Eventually(t, 3*patience, "some runs", func() bool { return len(s.runs("--id", ids[0])) > 1 })
		p.stop()
		p = s.start()
	}
	for _, id := range ids {
		var rows []ledger.Row
		hosttest.Eventually(t, 3*patience, "the end of "+id, func() bool {
			rows = s.runs("--id", id)
			return len(rows) > delays && rows[0].Final() // a row waits for the broker, so the next one may come first
		})
		ended, delayed := rows[0], 0
		for _, r := range rows {
			if r.Outcome == "delay" {
				delayed++
			}
		}
		if got := hosttest.Results(ended.Result); ended.Outcome != "success" || !slices.Equal(got, []int32{delays}) || delayed != delays {
			t.Errorf("it counted %v in %d delays: %s", got, delayed, history(rows, 0))
		}
	}
	p.stop()
}

// Follow-up messages are sent after a success, with their headers and delay. After a failure they are not sent.
func followUps(t *testing.T, broker string) {
	s := newSite(t, broker+`
[queues.q]
broker = "b"
lease = "75s"
retry = {}
[handlers.a]
send = ["q"]
[admin]
listen = "none"
`)
	s.effects("a")
	s.puppet("puppet")
	p := s.start()
	op := hosttest.Op
	send := op('s', "q puppet\nX-Odd.name~1: a b: \u00e4, \"c\"", 0, "0") + op('s', "q puppet\nDelay: 2s", 0, "12;told")
	began := time.Now()
	id := s.sendTo("q", "a", s.payload(send))
	failed := s.sendTo("q", "a", s.payload(send, op('r', "", 12, "")))
	var rows []ledger.Row
	hosttest.Eventually(t, 3*patience, "both to end", func() bool {
		rows = append(s.runs("--id", id+".0"), s.runs("--id", id+".1")...)
		return len(rows) == 2
	})
	if rows[0].Outcome != "success" || rows[1].Error != "permanent: told" || rows[1].Started.Sub(began) < 2*time.Second {
		t.Errorf("%+v", rows)
	}
	letter := of(s.dead("q"), id+".1")
	if len(letter) != 1 || letter[0].Headers["Guesthand-Parent"] == nil {
		t.Errorf("dead letters %+v", letter)
	}
	if rows := append(s.runs("--id", failed+".0"), s.runs("--id", failed+".1")...); len(rows) != 0 {
		t.Errorf("sent by a run that failed: %+v", rows)
	}
	p.stop()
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
	s := newSite(t, config)
	s.effects("a")
	create := s.payload(hosttest.Op('c', "k", 0, "v"))
	created := func() []int32 {
		return hosttest.Results([]byte(s.must("send", "q", "a", "--payload", create, "--wait")))
	}
	if out := s.must("check"); !strings.Contains(out, "cannot store values; name one that can under [store]") {
		t.Errorf("check does not report it: %s", out)
	}
	p := s.start()
	if got := created(); !slices.Equal(got, []int32{abi.ErrNotGranted}) {
		t.Errorf("without a store: %v", got)
	}
	p.stop()
	s.write("config.toml", config+"[store]\nbroker = \"s\"\n")
	p = s.start()
	s.must("check") // does not open the store, which the host is using
	for _, want := range []int32{0, 1} {
		if got := created(); !slices.Equal(got, []int32{want}) {
			t.Errorf("kv_create: %v, want %d", got, want)
		}
	}
	p.stop()
}

// The broker drops a second message with the same key. A broker without keys refuses such messages with an
// error.
func keys(t *testing.T, known bool, broker string) {
	s := newSite(t, broker+"[queues.q]\nbroker = \"b\"\nhandler = \"absent\"\nlease = \"75s\"\nretry = {}\n[admin]\nlisten = \"none\"\n")
	s.start()
	for _, key := range [][]string{{"--key", "one"}, {"--header", "Guesthand-Key=one"}, {"--header", "guesthand-key=two"}, {"--key", "two"}} {
		_, talk, status := s.do(append([]string{"send", "q", "job"}, key...)...)
		if known && status != 0 || !known && (status != exitUsage || !strings.Contains(talk, "not supported by this broker")) {
			t.Errorf("%q: status %d, %s", key, status, talk)
		}
	}
	want := 0
	if known {
		want = 2
	}
	if n := s.queue("q").Depth; n != want {
		t.Errorf("%d messages are there, want %d", n, want)
	}
}
