package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/hosttest"
)

// handlerProject makes the project hello, whose build copies the puppet.
func (s *site) handlerProject() {
	s.t.Helper()
	if err := os.MkdirAll(filepath.Join(s.dir, "hello", "payloads"), 0o700); err != nil {
		s.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(s.dir, "hello", "source"), hosttest.Puppet(s.t), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.write("hello/build.sh", "#!/bin/sh\ncp source hello.wasm\n")
	if err := os.Chmod(filepath.Join(s.dir, "hello", "build.sh"), 0o700); err != nil {
		s.t.Fatal(err)
	}
	s.write("hello/payloads/good.txt", "0")
	s.write("hello/payloads/bad.txt", "12;no such customer")
	s.write("hello/payloads/other.txt", "10 30000")
	s.write("hello/payloads/expected.json", `{
		"good.txt": {"outcome": "success", "result": "attempt 1"},
		"other.txt": {"outcome": "retry-after"},
		"bad.txt": {"outcome": "permanent", "error": "customer"}}`)
}

func TestExpectedOutcomes(t *testing.T) {
	t.Parallel()
	s := newSite(t, quiet)
	s.handlerProject()
	if out := s.must("dev", "hello", "--once"); strings.Count(out, "ok    ") != 3 {
		t.Errorf("dev says\n%s", out)
	}
	out := s.must("test", "hello/hello.wasm")
	want := "ok    bad.txt: permanent, no such customer, attempt 1\nok    good.txt: success, attempt 1\nok    other.txt: retry-after in 30s, attempt 1\n"
	if out != want {
		t.Errorf("test says\n%swant\n%s", out, want)
	}
	for _, tt := range []struct {
		expected string
		status   int
		want     string
	}{
		{`{"good.txt": {"outcome": "retry"}}`, exitNotFine, "FAIL  good.txt: success, attempt 1\n      want outcome retry"},
		{`{"good.txt": {"result": "attempt 2"}}`, exitNotFine, "want result `attempt 2`, not `attempt 1`"},
		{`{}`, exitNotFine, "want outcome success, or another one in expected.json"},
		{`{"good.txt": {"http": [{"url": "/a"}]}}`, exitNotFine, "want a request /a"},
		{`{"good.txt": {"http": [{"status": -2}]}}`, exitUsage, "good.txt: the status -2 is not between"},
		{`{"good.txt": {"outcome": "ok"}}`, exitUsage, `good.txt: the outcome "ok" is not one of success, `},
		{"{\n}, {}", exitUsage, "expected.json:2: text follows"},
		{"{\n,}", exitUsage, "expected.json:2: invalid character"},
		{`{"bad.txt": {"error": "money"}}`, exitNotFine, `want an error with "money"`},
		{`{"gone.txt": {}}`, exitUsage, "names gone.txt, which does not exist"},
		{`{"good.txt": {"outcme": ""}}`, exitUsage, `unknown field "outcme"`},
	} {
		s.write("hello/payloads/expected.json", tt.expected)
		out, talk, status := s.do("test", "hello/hello.wasm")
		if status != tt.status || !strings.Contains(out+talk, tt.want) {
			t.Errorf("%s: status %d\n%s%s", tt.expected, status, out, talk)
		}
	}
	for _, name := range []string{"good.txt", "bad.txt", "other.txt", "expected.json"} {
		if err := os.Remove(filepath.Join(s.dir, "hello", "payloads", name)); err != nil {
			t.Fatal(err)
		}
	}
	if _, talk, status := s.do("test", "hello/hello.wasm"); status != exitUsage || !strings.Contains(talk, "payloads is empty") {
		t.Errorf("without messages: status %d\n%s", status, talk)
	}
}

// dev builds again after a change, and gives the host each version that passes.
func TestDevDeploys(t *testing.T) {
	t.Parallel()
	s := newSite(t, "[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\n[admin]\nlisten = \"none\"\n")
	s.handlerProject()
	s.start()
	dev := s.launch(s.command("dev", "hello", "--deploy"))
	dev.waitFor("waiting for changes")
	s.ran(s.sendTo("q", "hello", "0"))
	s.write("hello/payloads/expected.json", `{"good.txt": {"outcome": "retry"}}`)
	dev.waitForCount("waiting for changes", 2)
	if n := dev.count("hello serves "); n != 1 {
		t.Errorf("deployed %d times", n)
	}
	s.write("hello/.env", "KEY=new")
	dev.waitForCount("waiting for changes", 3)
}

// dev passes the named configuration to build.sh, and finds the host's token in .env.
func TestDevEnvironment(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := newSite(t, quiet+fmt.Sprintf("[admin]\nlisten = %q\ntoken = 'env:GUESTHAND_TOKEN'\ndeploy = true\n", address))
	s.handlerProject()
	s.write(".env", "GUESTHAND_TOKEN=sesame")
	s.write("hello/build.sh", "#!/bin/sh\ntest -f \"$GUESTHAND_CONFIG\" && cp source hello.wasm\n")
	s.start()
	s.must("dev", "hello", "--once", "-c", s.minimal(), "--deploy", "--host", "http://"+address)
	c := s.command("dev", "hello", "--once")
	c.Env = append(c.Env, "GUESTHAND_CONFIG="+s.minimal())
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// invoke in a project uses the configuration beside it, and the secrets in .env.
func TestInvokeInProject(t *testing.T) {
	t.Parallel()
	s := newSite(t, quiet+"[handlers.hello]\ntimeout = \"200ms\"\nsecrets = { KEY = \"env:HELLO_TEST_KEY\" }\n")
	s.handlerProject()
	s.must("dev", "hello", "--once", "-c", s.minimal())
	c := s.command("invoke", "hello.wasm", "--payload", "loop")
	c.Dir = filepath.Join(s.dir, "hello")
	if out, _ := c.CombinedOutput(); !strings.Contains(string(out), "HELLO_TEST_KEY is not set") { // its status is checked below
		t.Errorf("without a secret: %s", out)
	}
	s.write(".env", "# for tests\nexport HELLO_TEST_KEY='open sesame'\n")
	c = s.command("invoke", "hello.wasm", "--payload", "loop")
	c.Dir = filepath.Join(s.dir, "hello")
	out, _ := c.CombinedOutput()
	if c.ProcessState.ExitCode() != exitNotFine || !strings.Contains(string(out), "deadline of 200ms exceeded") {
		t.Errorf("status %d: %s", c.ProcessState.ExitCode(), out)
	}
}

// minimal writes a configuration without handlers and returns its name.
func (s *site) minimal() string {
	s.write("minimal.toml", quiet)
	return "minimal.toml"
}

// Samples answer the calls of kv and the waits for signals, without any grant.
func TestSamplesOfCalls(t *testing.T) {
	t.Parallel()
	s := newSite(t, quiet)
	module := s.script(t, `export default () => {
		const seen = guesthand.kv.getText("seen") ?? "new";
		guesthand.kv.put("seen", "now");
		return seen.length + " " + (guesthand.awaitSignal("approval/7", 1000)?.length ?? "late");
	}`)
	if err := os.Mkdir(filepath.Join(s.dir, "payloads"), 0o700); err != nil {
		t.Fatal(err)
	}
	s.write("payloads/a.txt", "")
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
		{`"kv": [{"name": "kv_get"}]`, exitNotFine, "want no request kv_put seen now"},
		{`"kv": [{}, {}, {"name": "kv_delete"}], "signal": [{}]`, exitNotFine, "want a request kv_delete"},
		{`"kv": [{}, {}]`, exitNotFine, "only a handler with durable = true"},
		{`"signal": [{"error": "not found"}]`, exitUsage, `signal: the error "not found" is not one of ["not granted" `},
		{`"kv": [{"key": "seen"}]`, exitUsage, `unknown field "key"`},
		{`"signals": []`, exitUsage, "a sample has outcome, result, error, headers, http, kv, signal"},
	} {
		s.write("payloads/expected.json", `{"a.txt": {`+tt.expected+`}}`)
		out, talk, status := s.do("test", module)
		if status != tt.status || !strings.Contains(out+talk, tt.want) {
			t.Errorf("%.100s: status %d\n%s%s", tt.expected, status, out, talk)
		}
	}
}
