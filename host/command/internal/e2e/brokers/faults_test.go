package brokers_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/command/internal/serve"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const faultConfig = `
%s
[queues.q]
broker = "b"
lease = "5s"
unknown_job = { wait = "100ms", tries = 1 }
[limits]
timeout = "2s"
start_timeout = "2s"
payload = "1KiB"
[admin]
listen = "none"
`

// retried returns a configuration whose queue tries twice.
func retried(config string) string {
	return strings.Replace(config, "[limits]", "retry = { max_attempts = 2, base = \"10ms\" }\n[limits]", 1)
}

func TestPayloads(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		s := sitetest.New(t, fmt.Sprintf(faultConfig, broker))
		s.Puppet("puppet")

		// A message above the handler's limit does not run, but is kept in full.
		long := strings.Repeat("0123456789abcdef", 64) + "!"
		id := s.Send(long)
		s.Start()
		s.Idle()
		l := s.LetterOf(id)
		if l.Reason != "payload of 1025 bytes is over the limit of 1024" || string(l.Payload) != long || l.LastAttempt() != 0 || l.Tally != (drivers.Tally{}) {
			t.Errorf("%s, tally %+v, attempt %d, %d bytes", l.Reason, l.Tally, l.LastAttempt(), len(l.Payload))
		}
		if r := s.One(id); r.Settlement != ledger.DeadLettered || r.Cause != "limit" || !r.Started.IsZero() {
			t.Errorf("%+v", r)
		}
		if id := s.Send(long[:1024]); lastOf(s, id).Cause == "limit" {
			t.Error("a payload as long as the limit is over it")
		}

		// A running host knows that limit, and tells the sender.
		if status, answer := s.Post("/v1/queues/q/jobs/puppet", nil, long); status != http.StatusRequestEntityTooLarge {
			t.Errorf("POST of 1025 bytes = %d %s, want 413", status, answer)
		}

		// A message above the broker's limit is refused, and the sender sees why.
		s.Write("large", strings.Repeat("x", 10<<20))
		_, stderr, status := s.Do("send", "q", "elsewhere", "--payload", "@large")
		if status != sitetest.ExitUsage || !strings.Contains(stderr, "payload of 10485760 bytes, the server takes") {
			t.Errorf("status %d: %s", status, stderr)
		}

		// An empty payload is valid.
		if out := s.Must("send", "q", "puppet", "--payload", "", "--wait"); out != "attempt 1" {
			t.Errorf("0 bytes by send: %q", out)
		}
		if r := lastOf(s, s.Posted("puppet", nil, "")); r.Outcome != "success" || r.Attempt != 1 {
			t.Errorf("0 bytes by POST: %+v", r)
		}
	})
}

// lastOf waits until the queue is empty and returns the last run of a message.
func lastOf(s *sitetest.Site, id string) ledger.Row {
	s.T.Helper()
	// NATS counts a message a moment after it has confirmed it, so the queue can look empty before the first run.
	hosttest.Eventually(s.T, sitetest.Patience, "a run of message "+id, func() bool { return len(s.Runs("--id", id)) > 0 })
	s.Idle()
	return s.Runs("--id", id)[0]
}

// The host refuses headers that are not UTF-8, and names them. Messages that another program sent with such
// headers still run.
func TestHeadersThatAreNoText(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		s := sitetest.New(t, fmt.Sprintf(faultConfig, broker))
		s.Puppet("puppet")
		s.Start()
		status, answer := s.Post("/v1/queues/q/jobs/puppet", http.Header{"X-Name": {"caf\xe9"}}, "0")
		if status != http.StatusBadRequest || !strings.Contains(answer, "X-Name") || !strings.Contains(answer, "UTF-8") {
			t.Errorf("POST: status %d: %s", status, answer)
		}
		_, stderr, code := s.Do("send", "q", "puppet", "--header", "X-Name=caf\xe9")
		if code != sitetest.ExitUsage || !strings.Contains(stderr, "X-Name") || !strings.Contains(stderr, "UTF-8") {
			t.Errorf("send: status %d: %s", code, stderr)
		}
		if q := s.Queue("q"); q.Depth != 0 {
			t.Errorf("accepted nevertheless: %+v", q)
		}
	})
}

func TestForeignHeaders(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	s := sitetest.New(t, retried(fmt.Sprintf(faultConfig, fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n", server.URL))))
	s.Puppet("puppet")
	s.Start()
	nc, err := nats.Connect(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	publish := func(id, payload, more string) {
		t.Helper()
		m := nats.NewMsg("guesthand.q.puppet")
		m.Header = nats.Header{"Guesthand-Id": {id}, "X-Name": {"caf\xe9"}, more: {"\xfe"}}
		m.Data = []byte(payload)
		answer, err := nc.RequestMsg(m, sitetest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(answer.Data, []byte(`"stream"`)) {
			t.Fatalf("%s", answer.Data)
		}
	}
	publish("good", "1;again|headers", "X-More")
	publish("bad", "12;hopeless|0", "X-More")
	publish("typed", "0", "ce-type")
	s.Idle()

	rows := s.Runs("--id", "good")
	if len(rows) != 2 || rows[0].Outcome != "success" || !strings.Contains(string(rows[0].Result), "X-Name=caf") {
		t.Errorf("%+v", rows)
	}
	for id, reason := range map[string]string{"bad": "permanent: hopeless", "typed": "no handler"} {
		if l := s.LetterOf(id); !strings.Contains(l.Reason, reason) || !strings.HasPrefix(l.Headers["X-Name"][0], "caf") || len(l.Payload) == 0 {
			t.Errorf("%+v", l)
		}
	}
	s.Must("dead", "replay", "q", "bad")
	s.Idle()
	if rows := s.Runs("--id", "bad"); len(rows) != 2 || rows[0].Outcome != "success" || rows[0].Attempt != 2 {
		t.Errorf("replayed: %+v", rows)
	}
}

// A native handler can read all of a thousand headers. A command gets 64, and the log says so once.
func TestThousandHeaders(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		s := sitetest.New(t, fmt.Sprintf(faultConfig, broker))
		s.Puppet("puppet")
		hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "command", sitetest.TreeFile(t, "host/internal/sandbox/engine/testdata/command.wasm"))
		p := s.Start()
		header := http.Header{}
		for i := range 1000 {
			header.Set(fmt.Sprintf("X-Number-%d", i), fmt.Sprint("value ", i))
		}
		native := s.Posted("puppet", header, "headers")
		commands := []string{s.Posted("command", header, "E"), s.Posted("command", header, "E")}

		result := string(lastOf(s, native).Result)
		for i := range 1000 {
			if !strings.Contains(result, fmt.Sprintf("X-Number-%d=value %d\n", i, i)) {
				t.Fatalf("number %d is missing of %d bytes", i, len(result))
			}
		}
		for _, id := range commands {
			r := lastOf(s, id)
			if n := strings.Count("\x00"+string(r.Result), "\x00GUESTHAND_HEADER_X_NUMBER_"); r.Outcome != "success" || n < 50 || n > 64 {
				t.Errorf("%d headers in the environment: %s %s", n, r.Outcome, r.Error)
			}
		}
		if n := p.Count("left out headers, settings or secrets that do not fit into a command's environment"); n != 1 {
			t.Errorf("logged %d times", n)
		}
	})
}

// A job's name can contain a path, but the host never opens a file outside the plug-in directory. The message
// is kept.
func TestJobNamesOfPaths(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		s := sitetest.New(t, fmt.Sprintf(faultConfig, broker))
		if err := os.Mkdir(s.Plugin("sub"), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{s.Dir, s.Plugin("sub"), filepath.Join(s.Dir, "plugins")} {
			hosttest.Install(t, dir, "v", sitetest.Lettered(t, 'A'))
		}
		s.Start()
		ids := map[string]string{}
		for _, job := range []string{"../v", "sub/v", "./v", "v.wasm", "/etc/passwd", "..", "v/", `..\v`, "v\u2028", "*", ">", "a b", "%2e%2e%2fv", "v%00"} {
			ids[job] = strings.TrimSpace(s.Must("send", "q", job))
		}
		ids["../../v"] = s.Posted("..%2F..%2Fv", nil, "")
		s.Idle()
		for job, id := range ids {
			if l := s.LetterOf(id); l.Job != job || !strings.Contains(l.Reason, "no handler") {
				t.Errorf("%q: %+v", job, l)
			}
		}
		if n := len(s.Runs("--outcome", "success")); n != 0 {
			t.Errorf("%d were run", n)
		}
	})
}

// Return values that are not a valid outcome or delay.
func TestOddReturnValues(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, retried(fmt.Sprintf(faultConfig, sitetest.Embedded)))
	s.Puppet("puppet")
	s.Start()
	tests := []struct {
		payload, outcome, err string
		attempts              int
	}{
		{"-1|0", "retry", "unknown outcome code 255", 2},
		{"-256|0", "retry", "outcome 0 with delay bits", 2},
		{"-9223372036854775808|0", "retry", "outcome 0 with delay bits", 2},
		{"256|0", "retry", "outcome 0 with delay bits", 2},
		{"7|0", "retry", "unknown outcome code 7", 2},
		// This is the longest delay that fits. 2^55 is the sign bit: it makes the delay negative, which counts
		// as no delay.
		{"11 36028797018963967|0", "retry", "delay of 36028797018963967 ms is over the limit of 365 days", 2},
		{"11 36028797018963968|0", "delay", "", 2},
		{"10 36028797018963968|0", "retry-after", "", 2},
		{"10 -5|0", "retry-after", "", 2},
	}
	ids := make([]string, len(tests))
	for i, tt := range tests {
		ids[i] = s.Send(tt.payload)
	}
	s.Idle()
	for i, tt := range tests {
		rows := s.Runs("--id", ids[i])
		if len(rows) != tt.attempts || rows[0].Outcome != "success" || rows[1].Outcome != tt.outcome || rows[1].Error != tt.err {
			t.Errorf("%s: %+v", tt.payload, rows)
		}
	}
	_, stderr, status := s.Do("send", "q", "puppet", "--delay", "36028797018963968ms")
	if status != sitetest.ExitUsage || !strings.Contains(stderr, "36028797018963968ms") || !strings.Contains(stderr, "292 years") {
		t.Errorf("send --delay: status %d: %s", status, stderr)
	}
	code, answer := s.Post("/v1/queues/q/jobs/puppet?delay=36028797018963968ms", nil, "0")
	if code != http.StatusBadRequest || !strings.Contains(answer, "292 years") {
		t.Errorf("POST: status %d: %s", code, answer)
	}
}

// Handlers that never stop writing are ended by their limits. The log stays short, and other handlers keep
// working.
func TestHandlersThatWriteWithoutEnd(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, fmt.Sprintf(faultConfig, sitetest.Embedded))
	s.Puppet("puppet")
	dir := filepath.Join(s.Dir, "plugins")
	hosttest.Install(t, dir, "command", sitetest.TreeFile(t, "host/internal/sandbox/engine/testdata/command.wasm"))
	hosttest.Install(t, dir, "hazard", sitetest.TreeFile(t, "host/internal/sandbox/engine/testdata/hazard.wasm"))
	p := s.Start()
	send := func(job, payload string) string {
		return strings.TrimSpace(s.Must("send", "q", job, "--payload", payload))
	}
	output, logs := send("command", "o"), send("hazard", "p")
	if out := s.Must("send", "q", "puppet", "--payload", "0", "--wait"); out != "attempt 1" {
		t.Errorf("the healthy one: %q", out)
	}
	s.Idle()
	if r := s.One(output); r.Outcome != "retry" || r.Cause != "limit" || !strings.Contains(r.Error, "result") || !strings.Contains(r.Error, "1 MiB") {
		t.Errorf("endless output: %+v", r)
	}
	if r := s.One(logs); r.Outcome != "retry" || r.Cause != "timeout" {
		t.Errorf("endless logs: %+v", r)
	}
	const longest = 256 << 10 / len("out of patience")
	if n := p.Count("out of patience"); n > longest {
		t.Errorf("%d log records of one run", n)
	}
	if n := len(s.Dead("q")); n != 2 {
		t.Errorf("%d dead letters", n)
	}
}

// A module that hangs while it starts is refused with the reason. It does not delay the host or other handlers,
// and its messages are put back.
func TestModuleThatNeverStarts(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, fmt.Sprintf(faultConfig, sitetest.Embedded))
	s.ExpectError("plugin refused")
	s.Puppet("puppet")
	loop := sitetest.TreeFile(t, "host/internal/sandbox/engine/testdata/init_loop.wasm")
	hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "early", loop)
	p := s.Start()
	const why = "start: an instance takes longer than 2s to start (start_timeout)"
	if h := s.Refused("early", why); h.State != plugindir.Broken {
		t.Errorf("%+v", h)
	}
	s.Put("late.wasm", loop)
	id := strings.TrimSpace(s.Must("send", "q", "early"))
	if out := s.Must("send", "q", "puppet", "--payload", "0", "--wait"); out != "attempt 1" {
		t.Errorf("the healthy one: %q", out)
	}
	s.Refused("late", why)
	p.WaitFor(`"msg":"plugin refused","job":"late"`) // the status can be ahead of the log
	if p.Count("plugin refused") != 2 {
		t.Errorf("the log:\n%s", p.Tail())
	}
	s.Rename("early.wasm", sitetest.Lettered(t, 'A'))
	if r := lastOf(s, id); r.Outcome != "success" || r.Attempt != 1 {
		t.Errorf("%+v", r)
	}
}

// A second host on the same data directory waits until the first one ends. If that takes too long, it exits
// with an error message.
func TestTwoHosts(t *testing.T) {
	t.Parallel()
	t.Run("embedded", func(t *testing.T) {
		t.Parallel()
		s := sitetest.New(t, fmt.Sprintf(faultConfig, sitetest.Embedded))
		first := s.Start()
		begun := time.Now()
		_, stderr, status := s.Do("run")
		want := fmt.Sprintf("is in use by process %d; stop it, or give each its own dir", first.Cmd.Process.Pid)
		if status != sitetest.ExitUnreachable || !strings.Contains(stderr, want) {
			t.Errorf("status %d, want %q: %s", status, want, stderr)
		}
		if waited := time.Since(begun); waited < serve.LockWait {
			t.Errorf("it waited %s", waited)
		}
		if q := s.Queue("q"); q.Error != "" {
			t.Errorf("the first one afterwards: %+v", q)
		}
		second := s.Launch(s.Command("run"))
		second.WaitFor("the store is in use: waiting")
		first.Stop()
		second.WaitFor(`"msg":"ready"`)
	})
	t.Run("nats", func(t *testing.T) {
		t.Parallel()
		server := natstest.Start(t)
		s := sitetest.New(t, fmt.Sprintf(awayConfig, server.URL))
		s.Start()
		_, stderr, status := s.Do("run")
		if status != sitetest.ExitNotFine || !strings.Contains(stderr, "guesthand.sock") || !strings.Contains(stderr, "another host") {
			t.Errorf("status %d: %s", status, stderr)
		}
		if q := s.Queue("q"); q.Error != "" {
			t.Errorf("the first one afterwards: %+v", q)
		}
	})
}

// If the ledger cannot be read, the host renames it and begins a new one.
func TestCorruptLedgerAtStart(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, fmt.Sprintf(faultConfig, sitetest.Embedded))
	s.Puppet("puppet")
	garbage := strings.Repeat("this is not a database. ", 500)
	s.Write("data/ledger.db", garbage)
	p := s.Start()
	if p.Count("the ledger is damaged, set it aside and started a new one") != 1 {
		t.Errorf("the log:\n%s", p.Tail())
	}
	if r := lastOf(s, s.Send("0")); r.Outcome != "success" {
		t.Errorf("%+v", r)
	}
	files, err := filepath.Glob(filepath.Join(s.Dir, "data", "ledger.db.*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if b, err := os.ReadFile(file); err == nil && string(b) == garbage {
			return
		}
	}
	t.Errorf("the damaged file is gone: %v", files)
}

// If the embedded broker cannot write to its directory, the host does not start, and the error names the
// directory.
func TestStoreThatCannotBeWritten(t *testing.T) {
	t.Parallel()
	locked := "locked/store"
	if os.Geteuid() == 0 {
		locked = "/proc/locked/store" // root can write everywhere else
	}
	for _, tt := range []struct {
		name, dir, want string
		make            func(s *sitetest.Site)
	}{
		{"a file in its place", "store", "store", func(s *sitetest.Site) { s.Write("store", "") }},
		{"a file above it", "file/store", "file", func(s *sitetest.Site) { s.Write("file", "") }},
		{"no permission", locked, "locked", func(s *sitetest.Site) {
			if err := os.Mkdir(filepath.Join(s.Dir, "locked"), 0o500); err != nil {
				s.T.Fatal(err)
			}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := sitetest.New(t, fmt.Sprintf(faultConfig, strings.Replace(sitetest.Embedded, "data/broker", tt.dir, 1)))
			tt.make(s)
			for _, command := range [][]string{{"run"}, {"send", "q", "puppet"}} {
				_, stderr, status := s.Do(command...)
				if status != sitetest.ExitUnreachable || !strings.Contains(stderr, "guesthand: broker b: ") || !strings.Contains(stderr, tt.want) {
					t.Errorf("%v: status %d: %s", command, status, stderr)
				}
			}
		})
	}
}
