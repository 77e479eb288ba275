package authoring_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// handlerProject makes the project hello, whose build copies the puppet.
func handlerProject(s *sitetest.Site) {
	s.T.Helper()
	if err := os.MkdirAll(filepath.Join(s.Dir, "hello", "payloads"), 0o700); err != nil {
		s.T.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(s.Dir, "hello", "source"), hosttest.Puppet(s.T), 0o600); err != nil {
		s.T.Fatal(err)
	}
	s.Write("hello/build.sh", "#!/bin/sh\ncp source hello.wasm\n")
	if err := os.Chmod(filepath.Join(s.Dir, "hello", "build.sh"), 0o700); err != nil {
		s.T.Fatal(err)
	}
	s.Write("hello/payloads/good.txt", "0")
	s.Write("hello/payloads/bad.txt", "12;no such customer")
	s.Write("hello/payloads/other.txt", "10 30000")
	s.Write("hello/payloads/expected.json", `{
		"good.txt": {"outcome": "success", "result": "attempt 1"},
		"other.txt": {"outcome": "retry-after"},
		"bad.txt": {"outcome": "permanent", "error": "customer"}}`)
}

func TestExpectedOutcomes(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	handlerProject(s)
	if out := s.Must("dev", "hello", "--once"); strings.Count(out, "ok    ") != 3 {
		t.Errorf("dev says\n%s", out)
	}
	out := s.Must("test", "hello/hello.wasm")
	want := "ok    bad.txt: permanent, no such customer, attempt 1\nok    good.txt: success, attempt 1\nok    other.txt: retry-after in 30s, attempt 1\n"
	if out != want {
		t.Errorf("test says\n%swant\n%s", out, want)
	}
	for _, tt := range []struct {
		expected string
		status   int
		want     string
	}{
		{`{"good.txt": {"outcome": "retry"}}`, sitetest.ExitNotFine, "FAIL  good.txt: success, attempt 1\n      want outcome retry"},
		{`{"good.txt": {"result": "attempt 2"}}`, sitetest.ExitNotFine, "want result `attempt 2`, not `attempt 1`"},
		{`{}`, sitetest.ExitNotFine, "want outcome success, or another one in expected.json"},
		{`{"good.txt": {"http": [{"url": "/a"}]}}`, sitetest.ExitNotFine, "want a request /a"},
		{`{"good.txt": {"http": [{"status": -2}]}}`, sitetest.ExitUsage, "good.txt: the status -2 is not between"},
		{`{"good.txt": {"outcome": "ok"}}`, sitetest.ExitUsage, `good.txt: the outcome "ok" is not one of success, `},
		{"{\n}, {}", sitetest.ExitUsage, "expected.json:2: text follows"},
		{"{\n,}", sitetest.ExitUsage, "expected.json:2: invalid character"},
		{`{"bad.txt": {"error": "money"}}`, sitetest.ExitNotFine, `want an error with "money"`},
		{`{"gone.txt": {}}`, sitetest.ExitUsage, "names gone.txt, which does not exist"},
		{`{"good.txt": {"outcme": ""}}`, sitetest.ExitUsage, `unknown field "outcme"`},
	} {
		s.Write("hello/payloads/expected.json", tt.expected)
		out, stderr, status := s.Do("test", "hello/hello.wasm")
		if status != tt.status || !strings.Contains(out+stderr, tt.want) {
			t.Errorf("%s: status %d\n%s%s", tt.expected, status, out, stderr)
		}
	}
	for _, name := range []string{"good.txt", "bad.txt", "other.txt", "expected.json"} {
		if err := os.Remove(filepath.Join(s.Dir, "hello", "payloads", name)); err != nil {
			t.Fatal(err)
		}
	}
	if _, stderr, status := s.Do("test", "hello/hello.wasm"); status != sitetest.ExitUsage || !strings.Contains(stderr, "payloads is empty") {
		t.Errorf("without messages: status %d\n%s", status, stderr)
	}
}

// dev builds again after a change, and gives the host each version that passes.
func TestDevDeploys(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\n[admin]\nlisten = \"none\"\n")
	s.Restless("the last run goes on")
	handlerProject(s)
	s.Start()
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	c := s.Command("dev", "hello", "--deploy")
	c.Stdout = out
	dev := s.Launch(c)
	dev.WaitFor("waiting for changes")
	s.Ran(s.SendTo("q", "hello", "0"))
	hanging := s.SendTo("q", "hello", "hang")
	hosttest.Eventually(t, sitetest.Patience, "dev to print the line of a run", func() bool {
		printed, err := os.ReadFile(out.Name())
		return err == nil && strings.Contains(string(printed), hanging+"  puppet hangs")
	})
	s.Write("hello/payloads/expected.json", `{"good.txt": {"outcome": "retry"}}`)
	dev.WaitForCount("waiting for changes", 2)
	if n := dev.Count("hello serves "); n != 1 {
		t.Errorf("deployed %d times", n)
	}
	s.Write("hello/.env", "KEY=new")
	dev.WaitForCount("waiting for changes", 3)
}

// dev passes the named configuration to build.sh, and finds the host's token in .env.
func TestDevEnvironment(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, sitetest.Quiet+fmt.Sprintf("[admin]\nlisten = %q\ntoken = 'env:GUESTHAND_TOKEN'\ndeploy = true\n", address))
	handlerProject(s)
	s.Write(".env", "GUESTHAND_TOKEN=sesame")
	s.Write("hello/build.sh", "#!/bin/sh\ntest -f \"$GUESTHAND_CONFIG\" && cp source hello.wasm\n")
	s.Start()
	s.Must("dev", "hello", "--once", "-c", minimal(s), "--deploy", "--host", "http://"+address)
	c := s.Command("dev", "hello", "--once")
	c.Env = append(c.Env, "GUESTHAND_CONFIG="+minimal(s))
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// invoke in a project uses the configuration beside it, and the secrets in .env.
func TestInvokeInProject(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+"[handlers.hello]\ntimeout = \"200ms\"\nsecrets = { KEY = \"env:HELLO_TEST_KEY\" }\n")
	handlerProject(s)
	s.Must("dev", "hello", "--once", "-c", minimal(s))
	c := s.Command("invoke", "hello.wasm", "--payload", "loop")
	c.Dir = filepath.Join(s.Dir, "hello")
	if out, _ := c.CombinedOutput(); !strings.Contains(string(out), "HELLO_TEST_KEY is not set") { // its status is checked below
		t.Errorf("without a secret: %s", out)
	}
	s.Write(".env", "# for tests\nexport HELLO_TEST_KEY='open sesame'\n")
	c = s.Command("invoke", "hello.wasm", "--payload", "loop")
	c.Dir = filepath.Join(s.Dir, "hello")
	out, _ := c.CombinedOutput()
	if c.ProcessState.ExitCode() != sitetest.ExitNotFine || !strings.Contains(string(out), "deadline of 200ms exceeded") {
		t.Errorf("status %d: %s", c.ProcessState.ExitCode(), out)
	}
}

// minimal writes a configuration without handlers and returns its name.
func minimal(s *sitetest.Site) string {
	s.Write("minimal.toml", sitetest.Quiet)
	return "minimal.toml"
}

// Samples answer the calls of kv and the waits for signals, without any grant.
func TestSamplesOfCalls(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	module := buildScript(s, t, `export default () => {
		const seen = guesthand.kv.getText("seen") ?? "new";
		guesthand.kv.put("seen", "now");
		return seen.length + " " + (guesthand.awaitSignal("approval/7", 1000)?.length ?? "late");
	}`)
	if err := os.Mkdir(filepath.Join(s.Dir, "payloads"), 0o700); err != nil {
		t.Fatal(err)
	}
	s.Write("payloads/a.txt", "")
	long := strings.Repeat("x", 100_000) // the SDK asks twice for it
	put := `{"name": "kv_put", "sent": "now"}`
	for _, tt := range []struct {
		expected string
		status   int
		want     string
	}{
		{`"result": "100000 100000", "kv": [{"name": "kv_get", "target": "seen", "body": "` + long + `"}, ` + put + `],
			"signal": [{"target": "approval", "body": "` + long + `"}]`, 0, ""},
		{`"result": "3 late", "kv": [{"name": "kv_get", "error": "not found"}, ` + put + `], "signal": [{"error": "timed out"}]`, 0, ""},
		{`"kv": [{"name": "kv_get"}]`, sitetest.ExitNotFine, "want no request kv_put seen now"},
		{`"kv": [{}, {}, {"name": "kv_delete"}], "signal": [{}]`, sitetest.ExitNotFine, "want a request kv_delete"},
		{`"kv": [{}, {}]`, sitetest.ExitNotFine, "only a handler with durable = true"},
		{`"signal": [{"error": "not found"}]`, sitetest.ExitUsage, `signal: the error "not found" is not one of ["not granted" `},
		{`"kv": [{"key": "seen"}]`, sitetest.ExitUsage, `unknown field "key"`},
		{`"signals": []`, sitetest.ExitUsage, "a sample has outcome, result, error, headers, dns, http, kv, send, signal"},
	} {
		s.Write("payloads/expected.json", `{"a.txt": {`+tt.expected+`}}`)
		out, stderr, status := s.Do("test", module)
		if status != tt.status || !strings.Contains(out+stderr, tt.want) {
			t.Errorf("%.100s: status %d\n%s%s", tt.expected, status, out, stderr)
		}
	}
}
