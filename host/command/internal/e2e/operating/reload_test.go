package operating_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// reload says what a running host made of its changed configuration.
func TestReloadCommand(t *testing.T) {
	t.Parallel()
	const config = "[brokers.b]\ndriver = \"memory\"\n[queues.q]\nbroker = \"b\"\nconcurrency = %d\nretry = { max_attempts = 1 }\n" +
		"[admin]\nlisten = \"none\"\n[handlers.puppet]\n%s\n"
	s := sitetest.New(t, fmt.Sprintf(config, 2, `timeout = "1h"`))
	s.ExpectError("plugin refused", "could not reload", "could not apply a change")
	s.Puppet("puppet")
	reload := func(want int, args ...string) (out, stderr string) {
		t.Helper()
		out, stderr, status := s.Do(append([]string{"reload"}, args...)...)
		if status != want {
			t.Fatalf("status %d, want %d\n%s%s", status, want, out, stderr)
		}
		return out, stderr
	}
	if _, stderr := reload(sitetest.ExitUnreachable); !strings.Contains(stderr, "no host is running here") {
		t.Errorf("without a host: %s", stderr)
	}
	s.Start().WaitFor("plugin loaded")
	if out, stderr := reload(0); out != "reloaded; no key has changed\n" || stderr != "" {
		t.Errorf("without a change: %s%s", out, stderr)
	}

	s.Write("config.toml", fmt.Sprintf(config, 3, `timeout = "50ms"`))
	if out, _ := reload(0); out != "reloaded\napplied: handlers.puppet.timeout\nneeds a restart: queues.q.concurrency\n" {
		t.Errorf("with changes: %s", out)
	}
	for text, want := range map[string]string{`tiemout = "1h"`: "did you mean timeout?", `timeout = "1h`: "config.toml:10"} {
		s.Write("config.toml", fmt.Sprintf(config, 2, text))
		if out, stderr := reload(sitetest.ExitUsage); out != "" || !strings.Contains(stderr, want) || !strings.Contains(stderr, "keeps its old") {
			t.Errorf("%s: %s%s", text, out, stderr)
		}
	}
	if _, stderr, _ := s.Do("send", "q", "puppet", "--payload", "loop", "--wait", "--timeout", "1m"); !strings.Contains(stderr, "50ms") {
		t.Errorf("the last good configuration is not in force: %s", stderr)
	}

	s.Write("config.toml", fmt.Sprintf(config, 2, `sha256 = "`+strings.Repeat("0", 64)+`"`))
	out, stderr := reload(sitetest.ExitNotFine, "--json")
	if r := sitetest.Lines[admin.Reloaded](t, out); len(r) != 1 || len(r[0].Errors) != 1 || !strings.Contains(stderr, r[0].Errors[0]) {
		t.Errorf("with a handler that does not load: %s%s", out, stderr)
	}
}

func TestReloadOfAnOlderHost(t *testing.T) {
	t.Parallel()
	old := httptest.NewServer(http.NotFoundHandler())
	defer old.Close()
	if _, stderr, status := sitetest.New(t, sitetest.Quiet).Do("reload", "--host", old.URL); status != sitetest.ExitNotFine || !strings.Contains(stderr, "SIGHUP") {
		t.Errorf("status %d: %s", status, stderr)
	}
}
