package authoring_test

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// refusingHost returns the URL of a server that refuses each request, and a function that reports whether it has got one since.
func refusingHost(t *testing.T) (url string, asked func() bool) {
	var got atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" {
			got.Store(true)
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL, func() bool { return got.Swap(false) }
}

// emptySite has no configuration.
func emptySite(t *testing.T) *sitetest.Site { return &sitetest.Site{T: t, Dir: t.TempDir()} }

var (
	// usageLine finds each command in the reference, which is generated from the program's own list.
	usageLine = regexp.MustCompile("(?m)^### guesthand (.*)\n\n.*\n\n```text\nguesthand (.*)$")
	optional  = regexp.MustCompile(`\[[^]]*\](\.\.\.)?|\.\.\.`)
)

func TestNoCommandIgnoresTheHostInSilence(t *testing.T) {
	t.Parallel()
	more := map[string]string{"settings": "job", "try": "job m.wasm"}
	reference := string(sitetest.TreeFile(t, "docs/reference/commands.md"))
	commands := usageLine.FindAllStringSubmatch(reference, -1)
	checktest.Equal(t, "commands", len(commands), strings.Count(reference, "\n### "))
	for _, c := range commands {
		name := c[1]
		if strings.Contains(reference, "\n### guesthand "+name+" ") && name == c[2] { // alone, it may only print its help
			continue
		}
		t.Run(name, func(t *testing.T) {
			url, asked := refusingHost(t)
			s := emptySite(t)
			s.Write("m.wasm", "")
			args := strings.Fields(name + " " + cmp.Or(more[name], strings.ToLower(optional.ReplaceAllString(c[2][len(name):], ""))))
			_, stderr, _ := s.Do(append(args, "--host", url)...)
			if warned := strings.Contains(stderr, "ignores --host") || strings.Contains(stderr, "--host: a benchmark"); warned == asked() {
				t.Errorf("%s must either ask the host or warn; warned: %t\n%s", args, warned, stderr)
			}
		})
	}
}

func TestCommandsFindTheirHost(t *testing.T) {
	t.Parallel()
	const project, withBroker = "[handlers.job]\ntimeout = '5s'\n", "[brokers.b]\ndriver = 'memory'\n[queues.q]\nbroker = 'b'\nretry = {}\n"
	for _, tt := range []struct {
		name, here, above string
		asksURL           bool
	}{
		{"no configuration", "", "", true},
		{"a project's", project, "", true},
		{"a project's above", "", project, true},
		{"another program's", "title = 'blog'", "", true},
		{"a broker", withBroker, "", false},
		{"a broker above a project", project, withBroker, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			url, asked := refusingHost(t)
			s := emptySite(t)
			for file, text := range map[string]string{"config.toml": tt.above, "team/config.toml": tt.here} {
				if text != "" {
					s.Write(file, text)
				}
			}
			s.Write("team/README", "")
			c := s.Command("queues")
			c.Dir, c.Env = filepath.Join(s.Dir, "team"), append(c.Env, "GUESTHAND_URL=http://127.0.0.1:"+sitetest.VacantPort(t)+","+url)
			out, err := c.CombinedOutput() // each case fails, because the host refuses, or the broker needs a running one
			noted := strings.Contains(string(out), "config.toml and not GUESTHAND_URL")
			if asked() != tt.asksURL || noted == tt.asksURL {
				t.Errorf("%v; want it to ask the URL: %t\n%s", err, tt.asksURL, out)
			}
		})
	}
	s := sitetest.New(t, project)
	s.Says("dead list q", sitetest.ExitUsage, "has only the settings of handlers", "set GUESTHAND_URL")
	s.Says("record job", sitetest.ExitUsage, "has only the settings of handlers")
	s.Says("check --offline", sitetest.ExitUsage, "no broker is configured")
}

func TestSettingsReplaceNoOtherConfiguration(t *testing.T) {
	t.Parallel()
	for file, text := range map[string]string{"config.toml": "[brokers.b]", "team/config.toml": "[brokers.b]", "team/./config.toml": "title = 'blog'"} {
		url, asked := refusingHost(t)
		s := emptySite(t)
		s.Write("team/README", "")
		s.Write(file, text)
		s.Dir = filepath.Join(s.Dir, "team")
		s.Says("settings job --host "+url, sitetest.ExitUsage, "config.toml has")
		checktest.Equal(t, "whether the host was asked", asked(), false)
		checktest.Equal(t, file, string(checktest.Must(os.ReadFile(filepath.Join(s.Dir, "..", file)))(t)), text)
	}
}
