package authoring_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/plugins/examples/examplestest"
)

// slow is a server that is not ready, or busy, for the first few requests.
type slow struct {
	mu    sync.Mutex
	asked map[string][]time.Time // by path
}

func (s *slow) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.asked[r.URL.Path] = append(s.asked[r.URL.Path], time.Now())
	n := len(s.asked[r.URL.Path])
	s.mu.Unlock()
	switch {
	case strings.HasPrefix(r.URL.Path, "/export/") && n < 4:
		w.WriteHeader(http.StatusAccepted)
	case strings.HasPrefix(r.URL.Path, "/hook/") && n == 1:
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
	case strings.HasPrefix(r.URL.Path, "/gone/"):
		w.WriteHeader(http.StatusGone)
	default:
		fmt.Fprint(w, "done")
	}
}

// The samples for Go, Rust, JavaScript and Python behave the same. The poller counts its delays and spends no attempt.
// The webhook waits as long as the server asks. The validator sends invalid messages straight to the dead
// letters.
func TestSamples(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "")
	server := &slow{asked: map[string][]time.Time{}}
	web := httptest.NewServer(server)
	t.Cleanup(web.Close)
	config := sitetest.Embedded + "\n[queues.q]\nbroker = \"b\"\nretry = { max_attempts = 2, base = \"10ms\", max_wait = \"1s\" }\n[admin]\nlisten = \"none\"\n"
	grant := fmt.Sprintf("http = { allow = [%q], allow_private = [\"127.0.0.1\"] }\n", web.URL)
	endings := []string{"", "-rust", "-javascript", "-python"}
	for _, ending := range endings {
		config += fmt.Sprintf("[handlers.poller%[1]s]\n%[2]s[handlers.webhook%[1]s]\n%[2]sconfig = { url = \"%[3]s/hook/%[1]s\" }\n"+
			"[handlers.gone%[1]s]\n%[2]sconfig = { url = \"%[3]s/gone/%[1]s\" }\n[handlers.validator%[1]s]\nconfig = { required = \"id, email\" }\n",
			ending, grant, web.URL)
		s.Put("gone"+ending+".wasm", examplestest.Wasm(t, "webhook"+ending))
		for _, job := range []string{"poller", "webhook", "validator"} {
			s.Put(job+ending+".wasm", examplestest.Wasm(t, job+ending))
		}
	}
	s.Write("config.toml", config)
	p := s.Start()
	// On a slow machine, compiling the modules takes longer than a test waits for its messages.
	hosttest.Eventually(t, 5*sitetest.Patience, "all handlers to load", func() bool { return p.Count("plugin loaded") >= 4*len(endings) })
	for _, ending := range endings {
		t.Run("language"+ending, func(t *testing.T) {
			own := sitetest.Site{T: t, Dir: s.Dir}
			trySamples(&own, server, web.URL, ending)
		})
	}
}

func trySamples(s *sitetest.Site, server *slow, url, ending string) {
	poll := s.SendTo("q", "poller"+ending, url+"/export/"+ending)
	hook := s.SendTo("q", "webhook"+ending, "{}")
	gone := s.SendTo("q", "gone"+ending, "{}")
	good := s.SendTo("q", "validator"+ending, `{"id": 1, "email": "ada@example.com"}`)
	bad := s.SendTo("q", "validator"+ending, `{"id": 1}`)
	none := s.SendTo("q", "validator"+ending, "id: 1")
	s.Idle()

	outcomes := func(id string) (words, texts []string) {
		for _, r := range slices.Backward(s.Runs("--id", id)) {
			words, texts = append(words, r.Outcome), append(texts, r.Error)
		}
		return words, texts
	}
	words, texts := outcomes(poll)
	if !slices.Equal(words, []string{"delay", "delay", "delay", "success"}) ||
		!slices.Equal(texts, []string{"not ready at poll 1", "not ready at poll 2", "not ready at poll 3", ""}) {
		s.T.Errorf("poller: %q %q", words, texts)
	}
	if r := s.Runs("--id", poll)[0]; string(r.Result) != "done" || r.Attempt != 4 || r.Settlement != ledger.Acked {
		s.T.Errorf("poller: %+v", r)
	}
	if words, texts := outcomes(hook); !slices.Equal(words, []string{"retry-after", "success"}) || texts[0] != "the server answered 503" {
		s.T.Errorf("webhook: %q %q", words, texts)
	}
	server.mu.Lock()
	if at := server.asked["/hook/"+ending]; len(at) != 2 || at[1].Sub(at[0]) < 900*time.Millisecond {
		s.T.Errorf("webhook: the server was asked at %v", at)
	}
	server.mu.Unlock()
	if words, _ := outcomes(good); !slices.Equal(words, []string{"success"}) {
		s.T.Errorf("validator: %q", words)
	}
	dead := s.Dead("q")
	for id, reason := range map[string]string{
		gone: "permanent: the server answered 410", bad: "permanent: missing: email", none: "permanent: decode the payload: ",
	} {
		if l := sitetest.Of(dead, id); len(l) != 1 || !strings.HasPrefix(l[0].Reason, reason) {
			s.T.Errorf("dead letters of %s: %+v", reason, l)
		}
	}
}

// make plugins builds every sample in plugins/README.md, and all of them run.
func TestMakePlugins(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("no bash here")
	}
	s := sitetest.New(t, sitetest.Quiet)
	s.Shell("cd '" + hosttest.Root() + "' && GUESTHAND=guesthand .make/plugins '" + filepath.Join(s.Dir, "plugins") + "'")
	readme, err := os.ReadFile(filepath.Join(hosttest.Root(), "plugins/README.md"))
	if err != nil {
		t.Fatal(err)
	}
	var named, made []string
	for line := range strings.Lines(string(readme)) {
		if job, ok := strings.CutPrefix(line, "| `"); ok {
			job, _, _ = strings.Cut(job, "`")
			named = append(named, job+".wasm")
		}
	}
	found, _ := filepath.Glob(s.Plugin("*.wasm"))
	for _, f := range found {
		made = append(made, filepath.Base(f))
	}
	slices.Sort(named)
	if !slices.Equal(named, made) {
		t.Errorf("made %v, plugins/README.md names %v", made, named)
	}
	for job, want := range map[string]struct{ payload, outcome string }{
		"orders":    {`{"id": "1", "items": [{"sku": "tea", "qty": 1, "price": 1}]}`, "success"},
		"github":    {`{"zen": "Avoid administrative distraction.", "hook_id": 1}`, "success"},
		"wordcount": {"a b", "success"},
		"ping":      {"hello", "success"},
		"validator": {"{}", "success"},
		"webhook":   {"{}", "retry"}, // the configuration has no URL
		"poller":    {"", "permanent"},
	} {
		out, stderr, _ := s.Do("invoke", s.Plugin(job+".wasm"), "--payload", want.payload, "--json")
		if got := sitetest.Lines[sitetest.Invocation](t, out); len(got) != 1 || got[0].Outcome != want.outcome {
			t.Errorf("%s: %s%s", job, out, stderr)
		}
	}
	if len(named) != 7 {
		t.Errorf("%d samples are named, 7 are tried", len(named))
	}
}
