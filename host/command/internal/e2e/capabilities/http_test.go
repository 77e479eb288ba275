package capabilities_test

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// web is an HTTPS server for the handlers' requests.
type web struct {
	*httptest.Server
	mu   sync.Mutex
	seen map[string][]http.Header // by path
}

func newWeb(s *sitetest.Site) *web {
	w := &web{seen: map[string][]http.Header{}}
	w.Server = httptest.NewTLSServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.seen[r.URL.Path] = append(w.seen[r.URL.Path], r.Header.Clone())
		first := len(w.seen[r.URL.Path]) == 1
		body, _ := io.ReadAll(r.Body)
		switch {
		case r.URL.Path == "/busy" && first:
			rw.Header().Set("Retry-After", "1")
			rw.WriteHeader(http.StatusTooManyRequests)
		case r.URL.Path == "/wrong":
			rw.WriteHeader(http.StatusBadRequest)
		default:
			rw.Header().Set("X-Answer", "yes")
			fmt.Fprintf(rw, "got %s", body)
		}
	}))
	s.T.Cleanup(w.Close)
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: w.Certificate().Raw})
	s.Write("ca.pem", string(cert))
	return w
}

// sent returns the values of a header in the requests for a path.
func (w *web) sent(path, header string) (values []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.seen[path] {
		values = append(values, strings.Join(h.Values(header), "|"))
	}
	return values
}

const httpConfig = `
[brokers.b]
driver = "embedded"
dir = "data/broker"
[queues.q]
broker = "b"
retry = { max_attempts = 3, base = "10ms" }
[handlers.ask.http]
allow = ["%[1]s"]
allow_private = ["127.0.0.0/8"]
roots = "ca.pem"
inject = { "%[1]s" = { Authorization = "file:token" } }
[handlers.busy]
config = { url = "%[1]s/busy" }
http = { allow = ["%[1]s"], allow_private = ["127.0.0.1"], roots = "ca.pem" }
[handlers.wrong]
config = { url = "%[1]s/wrong" }
http = { allow = ["%[1]s"], allow_private = ["127.0.0.1"], roots = "ca.pem", inject = { "%[1]s" = { X-Api-Key = "file:token" } } }
[handlers.secret]
secrets = { KEY = "file:key" }
[handlers.puppet]
secrets = { KEY = "file:token" }
[log]
level = "debug"
[admin]
listen = "none"
`

// asked sends a request for the handler ask to make, and returns the answer that the handler got.
func asked(s *sitetest.Site, head, header, body string) hosttest.Answer {
	s.T.Helper()
	s.Write("payload", hosttest.Asking(1, head, header, body))
	out := s.Must("send", "q", "ask", "--payload", "@payload", "--wait")
	a, ok := hosttest.Answered([]byte(strings.TrimSuffix(out, "\n")))
	if !ok {
		s.T.Fatalf("result %q", out)
	}
	return a
}

// Handlers send HTTP requests. Their headers can contain secrets that only the host knows. These secrets reach
// the server and appear nowhere else, and SIGHUP reads them again.
func TestHTTP(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "")
	w, traces := newWeb(s), sitetest.Collect(t)
	s.Write("config.toml", fmt.Sprintf(httpConfig, w.URL)+fmt.Sprintf("[trace]\nendpoint = %q\n", traces.URL))
	planted := []string{"hunter2-first-planted", "hunter2-second-planted"}
	s.Write("token", planted[0])
	s.Write("key", "first key")
	plugins := filepath.Join(s.Dir, "plugins")
	hosttest.Install(t, plugins, "ask", hosttest.HTTP(t))
	s.Puppet("puppet")
	for job, file := range map[string]string{"busy": "plugins/examples/webhook/webhook.wasm", "wrong": "plugins/examples/webhook/webhook.wasm",
		"secret": "host/internal/sandbox/engine/testdata/attribute.wasm"} {
		wasm, err := os.ReadFile(filepath.Join(hosttest.Root(), filepath.FromSlash(file)))
		if err != nil {
			t.Fatal(err)
		}
		hosttest.Install(t, plugins, job, wasm)
	}
	p := s.Start()

	if a := asked(s, "POST "+w.URL+"/ok\nAuthorization: mine", "X-Answer", "text"); a.Status != 200 || a.Body != "got text" || a.Header != "yes" {
		t.Errorf("answer %+v", a)
	}
	if a := asked(s, "GET "+w.URL+"/read", "Authorization", ""); a.Status != 200 || a.HeaderSize != abi.ErrAbsent {
		t.Errorf("the injected header reads as %+v", a)
	}
	if a := asked(s, "GET https://refused.example/?q=query-planted", "", ""); a.Status != abi.ErrNotGranted {
		t.Errorf("a host that is not allowed: %+v", a)
	}
	if p.Count(`"level":"WARN","msg":"HTTP request failed","job":"ask"`) != 1 || p.Count("not granted: refused.example is not in http.allow") != 1 {
		t.Errorf("no clear line in the log:\n%s", p.Tail())
	}
	busy := s.SendTo("q", "busy", "text")
	wrong := s.SendTo("q", "wrong", "text")
	trap := s.SendTo("q", "puppet", "trap")
	s.Idle()
	if rows := s.Runs("--id", busy); len(rows) != 2 || rows[0].Outcome != "success" || rows[1].Outcome != "retry-after" || rows[1].Delay != time.Second {
		t.Errorf("after Retry-After: %+v", rows)
	}
	if l := sitetest.Of(s.Dead("q"), wrong); len(l) != 1 || !strings.Contains(l[0].Reason, "400") || !slices.Equal(w.sent("/wrong", "X-Api-Key"), planted[:1]) {
		t.Errorf("after 400: %+v, sent %v", l, w.sent("/wrong", "X-Api-Key"))
	}
	secret := func() string { return s.Must("send", "q", "secret", "--payload", "secret.KEY", "--wait") }
	if out := secret(); !strings.Contains(out, "first key") {
		t.Errorf("secret.KEY is %q", out)
	}

	s.Write("token", planted[1])
	s.Write("key", "second key")
	p.Signal(syscall.SIGHUP)
	p.WaitFor(`"msg":"reloaded"`)
	if a := asked(s, "GET "+w.URL+"/ok", "", ""); a.Status != 200 || !slices.Equal(w.sent("/ok", "Authorization"), planted) {
		t.Errorf("%+v, sent %v", a, w.sent("/ok", "Authorization"))
	}
	if out := secret(); !strings.Contains(out, "second key") {
		t.Errorf("after SIGHUP secret.KEY is %q", out)
	}
	hosttest.Eventually(t, sitetest.Patience, "the calls to be counted", func() bool {
		text, err := s.Get("/metrics")
		return err == nil && strings.Contains(text, `guesthand_http_calls_total{handler="ask",job="ask",result="2xx"} 3`) &&
			strings.Contains(text, `guesthand_http_calls_total{handler="ask",job="ask",result="refused"} 1`) &&
			strings.Contains(text, `guesthand_calls_total{capability="http",handler="ask",job="ask",result="ok"} 3`) &&
			strings.Contains(text, `guesthand_calls_total{capability="http",handler="busy",job="busy",result="failed"} 1`) &&
			strings.Contains(text, `guesthand_http_calls_total{handler="busy",job="busy",result="4xx"} 1`)
	})

	everywhere := p.All() + s.Shown(wrong, trap)
	p.Stop()
	everywhere += p.All() + s.Stored() + traces.Text()
	for _, hidden := range planted {
		if i := strings.Index(everywhere, hidden); i >= 0 {
			t.Errorf("%s is in %q", hidden, everywhere[max(0, i-200):i+100])
		}
	}
	// The message contains the URL, so the store does too. The log must not.
	if strings.Contains(p.All(), "query-planted") {
		t.Error("a URL's query is in the log")
	}
	if !strings.Contains(everywhere, "refused.example") || !strings.Contains(everywhere, wrong) || !strings.Contains(traces.Text(), "run wrong") {
		t.Error("the search does not find an existing message")
	}
}

// invoke makes only the requests that the configuration allows.
func TestInvokeHTTP(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "")
	w := newWeb(s)
	s.Write("config.toml", fmt.Sprintf(httpConfig, w.URL))
	s.Write("token", "hunter2-planted")
	s.Write("key", "key")
	hosttest.Install(t, s.Dir, "ask", hosttest.HTTP(t))
	s.Write("payload", hosttest.Asking(1, "GET "+w.URL+"/", "X-Answer", ""))
	for job, want := range map[string]int32{"ask": 200, "other": abi.ErrNotGranted} {
		out, stderr, status := s.Do("invoke", "ask.wasm", "--job", job, "--payload", "@payload", "--json")
		v := sitetest.Lines[sitetest.Invocation](t, out)
		if status != 0 || len(v) != 1 {
			t.Fatalf("status %d: %s%s", status, out, stderr)
		}
		a, ok := hosttest.Answered(output(v[0], t))
		if !ok || a.Status != want {
			t.Errorf("%s: %+v", job, a)
		}
		if strings.Contains(out+stderr, "hunter2") {
			t.Errorf("the token is shown: %s%s", out, stderr)
		}
	}
	if got := w.sent("/", "Authorization"); !slices.Equal(got, []string{"hunter2-planted"}) {
		t.Errorf("sent %v", got)
	}
}

// inspect lists the permissions that a module needs.
func TestInspectNeeds(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "")
	for name, want := range map[string][]string{"http": {"http"}, "granted": {"http", "kv", "send"}, "effects": {"kv", "send"}, "noop": {}} {
		file := filepath.Join(hosttest.Root(), "host", "internal", "sandbox", "engine", "testdata", name+".wasm")
		if v := sitetest.Lines[sitetest.Inspection](t, s.Must("inspect", file, "--json")); !slices.Equal(v[0].Needs, want) {
			t.Errorf("%s needs %v", name, v[0].Needs)
		}
		line := "\nneeds      " + strings.Join(want, ", ") + ", to be allowed under [handlers.JOB]\n"
		if out := s.Must("inspect", file); strings.Contains(out, line) != (len(want) > 0) {
			t.Errorf("%s: %s", name, out)
		}
	}
}

// output returns the result of the run, printed as text or base64.
func output(v sitetest.Invocation, t *testing.T) []byte {
	t.Helper()
	if v.ResultBase64 == "" {
		return []byte(v.Result)
	}
	b, err := base64.StdEncoding.DecodeString(v.ResultBase64)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
