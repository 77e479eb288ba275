package capabilities_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// payload writes operations to a file, and returns the value of --payload for it.
func payload(s *sitetest.Site, ops ...string) string {
	s.Write("payload", strings.Join(ops, ""))
	return "@payload"
}

const effectsConfig = `
%s
[queues.q]
broker = "b"
retry = { max_attempts = 2, base = "10ms" }
[handlers.a]
send = ["q"]
kv = {}
[admin]
listen = "none"
`

func TestInvokeEffects(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, fmt.Sprintf(effectsConfig, sitetest.Embedded))
	s.Effects("a")
	op := hosttest.Op
	ops := payload(s, op('c', "k", 0, "v"), op('c', "k", 0, "v"), op('s', "q next\nDelay: 1m\nKey: k\nX: y", 0, "text"), op('s', "q next", 0, "\xff"))
	v := sitetest.Lines[sitetest.Invocation](t, s.Must("invoke", "plugins/a.wasm", "--payload", ops, "--json"))[0]
	if got := hosttest.Results([]byte(v.Result)); !slices.Equal(got, []int32{0, 1, 0, 0}) {
		t.Errorf("results %v", got)
	}
	if len(v.Sends) != 2 || v.Sends[0].DelayMS != 60000 || v.Sends[0].Key != "k" || v.Sends[0].Payload != "text" ||
		v.Sends[0].Headers["X"][0] != "y" || v.Sends[0].Queue != "q" || v.Sends[0].Job != "next" || v.Sends[1].PayloadBase64 != "/w==" {
		t.Errorf("sends %+v", v.Sends)
	}
	if out := s.Must("invoke", "plugins/a.wasm", "--payload", ops); !strings.Contains(out, "\nsend      q next in 1m0s key k X=y: text\n") {
		t.Errorf("printed %s", out)
	}
	out, _, status := s.Do("invoke", "plugins/a.wasm", "--payload", payload(s, op('s', "q next", 0, "x"), op('r', "", 12, "")))
	if status != 1 || !strings.Contains(out, "\nnot sent  q next: x\n") {
		t.Errorf("status %d: %s", status, out)
	}
}

// If the broker can carry replies, send --wait sees the end of a message on any host. Otherwise it reads the
// ledger.
func TestSendWaits(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		s := sitetest.New(t, fmt.Sprintf(effectsConfig, broker))
		s.Restless("the last run goes on")
		s.Puppet("puppet")
		s.Start()
		for _, tt := range []struct {
			payload, out, stderr string
			status               int
		}{
			{"0", "attempt 1", "", 0},
			{"1|0", "attempt 2", "", 0},
			{"11 50|0", "attempt 2", "", 0},
			{"1;broken", "", "became a dead letter: max attempts (2) exhausted after failure 2: retry: broken", 1},
			{"12;hopeless", "", "became a dead letter: permanent: hopeless", 1},
			{"13;not mine", "", "was rejected: not mine", 1},
			{"trap", "", "max attempts (2) exhausted", 1},
		} {
			out, stderr, status := s.Do("send", "q", "puppet", "--payload", tt.payload, "--wait", "--timeout", "1m")
			if out != tt.out || status != tt.status || !strings.Contains(stderr, tt.stderr) {
				t.Errorf("%s: status %d, %q, %q", tt.payload, status, out, stderr)
			}
		}
		out, stderr, status := s.Do("send", "q", "puppet", "--payload", "sleep 60000", "--wait", "--timeout", "200ms")
		if out != "" || status != sitetest.ExitUnreachable || !strings.Contains(stderr, "has not ended within 200ms") {
			t.Errorf("timeout: status %d, %q, %q", status, out, stderr)
		}
	})
}

// If another user cancels the message, send --wait ends and reports a failure.
func TestSendWaitsForACancelledMessage(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		s := sitetest.New(t, fmt.Sprintf(effectsConfig, broker)+"[handlers.puppet]\ntimeout = \"1h\"\n")
		s.Puppet("puppet")
		s.Start()
		type end struct {
			out, stderr string
			status      int
		}
		ended := make(chan end, 1)
		go func() {
			var e end
			e.out, e.stderr, e.status = s.Do("send", "q", "puppet", "--payload", "11 10|loop", "--wait", "--timeout", "1m")
			ended <- e
		}()
		hosttest.Eventually(t, sitetest.Patience, "the first run", func() bool { return len(s.Runs()) == 1 })
		id := s.Runs()[0].ID
		hosttest.Eventually(t, sitetest.Patience, "the second run to be cancelled", func() bool {
			_, _, status := s.Do("cancel", "q", id)
			return status == 0
		})
		if e := <-ended; e.out != "" || e.status != sitetest.ExitNotFine || !strings.Contains(e.stderr, id+" ended as cancelled: cancelled by an operator\n") {
			t.Errorf("status %d, %q, %q", e.status, e.out, e.stderr)
		}
	})
}

// The message runs on a host whose ledger the command cannot read. The answer comes through the broker.
func TestSendWaitsForAnotherHost(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"nats", "redis", "postgres", "rabbitmq"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broker := sitetest.EveryBroker[name].Start(t)
			far, near := sitetest.New(t, fmt.Sprintf(effectsConfig, broker)), sitetest.New(t, fmt.Sprintf(effectsConfig, broker)+"[ledger]\ndriver = \"none\"\n")
			far.Puppet("puppet")
			far.Start()
			if out := near.Must("send", "q", "puppet", "--payload", "0", "--wait"); out != "attempt 1" {
				t.Errorf("got %q", out)
			}
			out, _, status := near.Do("send", "q", "puppet", "--payload", "12;hopeless", "--wait", "--json")
			row := sitetest.Lines[ledger.Row](t, out)[0]
			if status != 1 || row.Outcome != "permanent" || row.Settlement != ledger.DeadLettered || row.Error != "permanent: hopeless" {
				t.Errorf("status %d: %s", status, out)
			}
		})
	}
}

// A message counts its delays in its state, on every broker, even if the host restarts in between.
func TestStateOverBrokers(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		s := sitetest.New(t, fmt.Sprintf(effectsConfig, broker))
		s.Effects("a")
		p := s.Start()
		id := strings.TrimSpace(s.Must("send", "q", "a", "--payload", payload(s, hosttest.Op('t', "", 200, ""))))
		hosttest.Eventually(t, sitetest.Patience, "some runs", func() bool { return len(s.Runs("--id", id, "-n", "1000")) > 20 })
		p.Stop()
		s.Start()
		var rows []ledger.Row
		hosttest.Eventually(t, sitetest.Patience, "the end", func() bool {
			rows = s.Runs("--id", id, "-n", "1000")
			return rows[0].Outcome == "success"
		})
		if got := hosttest.Results(rows[0].Result); !slices.Equal(got, []int32{200}) || len(rows) != 201 {
			t.Errorf("counted %v in %d runs", got, len(rows))
		}
	})
}

// A handler sends a message to a queue on another broker. Values are kept in the broker of [store], so they
// survive a memory broker.
func TestOtherBrokers(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, fmt.Sprintf(effectsConfig, sitetest.Embedded)+`
[brokers.m]
driver = "memory"
[queues.m]
broker = "m"
retry = {}
[handlers.there]
send = ["q", "m"]
kv = {}
[store]
broker = "b"
`)
	s.Effects("a", "there")
	p := s.Start()
	op := hosttest.Op
	id := strings.TrimSpace(s.Must("send", "m", "there", "--payload", payload(s, op('s', "q a", 0, op('g', "k", 0, "")), op('s', "m a", 0, ""), op('c', "k", 0, "v"))))
	for _, follow := range []string{id + ".0", id + ".1"} {
		hosttest.Eventually(t, sitetest.Patience, "the end of "+follow, func() bool {
			rows := s.Runs("--id", follow)
			return len(rows) == 1 && rows[0].Outcome == "success" && rows[0].Job == "a"
		})
	}
	if got := hosttest.Results(s.Runs("--id", id+".0")[0].Result); !slices.Equal(got, []int32{-1}) {
		t.Errorf("another handler's value: %v", got)
	}
	p.Stop()
	s.Start()
	again := strings.TrimSpace(s.Must("send", "m", "there", "--payload", payload(s, op('c', "k", 0, "w"))))
	hosttest.Eventually(t, sitetest.Patience, "the end of "+again, func() bool { return len(s.Runs("--id", again)) == 1 })
	if got := hosttest.Results(s.Runs("--id", again)[0].Result); !slices.Equal(got, []int32{1}) {
		t.Errorf("after a restart: %v", got)
	}
}
