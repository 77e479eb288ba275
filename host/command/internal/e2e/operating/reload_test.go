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
	reload := func(want int, args ...string) (out, talk string) {
		t.Helper()
		out, talk, status := s.Do(append([]string{"reload"}, args...)...)
		if status != want {
			t.Fatalf("status %d, want %d\n%s%s", status, want, out, talk)
		}
		return out, talk
	}
	if _, talk := reload(sitetest.ExitUnreachable); !strings.Contains(talk, "no host is running here") {
		t.Errorf("without a host: %s", talk)
	}
	s.Start().WaitFor("plugin loaded")
	if out, talk := reload(0); out != "reloaded; no key has changed\n" || talk != "" {
		t.Errorf("without a change: %s%s", out, talk)
	}

	s.Write("config.toml", fmt.Sprintf(config, 3, `timeout = "50ms"`))
	if out, _ := reload(0); out != "reloaded\napplied: handlers.puppet.timeout\nneeds a restart: queues.q.concurrency\n" {
		t.Errorf("with changes: %s", out)
	}
	for text, want := range map[string]string{`tiemout = "1h"`: "did you mean timeout?", `timeout = "1h`: "config.toml:10"} {
		s.Write("config.toml", fmt.Sprintf(config, 2, text))
		if out, talk := reload(sitetest.ExitUsage); out != "" || !strings.Contains(talk, want) || !strings.Contains(talk, "keeps its old") {
			t.Errorf("%s: %s%s", text, out, talk)
		}
	}
	if _, talk, _ := s.Do("send", "q", "puppet", "--payload", "loop", "--wait", "--timeout", "1m"); !strings.Contains(talk, "50ms") {
		t.Errorf("the last good configuration is not in force: %s", talk)
	}

	s.Write("config.toml", fmt.Sprintf(config, 2, `sha256 = "`+strings.Repeat("0", 64)+`"`))
	out, talk := reload(sitetest.ExitNotFine, "--json")
	if r := sitetest.Lines[admin.Reloaded](t, out); len(r) != 1 || len(r[0].Errors) != 1 || !strings.Contains(talk, r[0].Errors[0]) {
		t.Errorf("with a handler that does not load: %s%s", out, talk)
	}
}

func TestReloadOfAnOlderHost(t *testing.T) {
	t.Parallel()
	old := httptest.NewServer(http.NotFoundHandler())
	defer old.Close()
	if _, talk, status := sitetest.New(t, sitetest.Quiet).Do("reload", "--host", old.URL); status != sitetest.ExitNotFine || !strings.Contains(talk, "SIGHUP") {
		t.Errorf("status %d: %s", status, talk)
	}
}
