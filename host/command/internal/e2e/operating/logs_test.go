package operating_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/runlog"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// logsConfig needs the broker's table, the address of the API and the URL of a server.
const logsConfig = `%s
[queues.q]
broker = "b"
concurrency = 16
retry = { max_attempts = 1 }
[admin]
listen = %q
[store]
key = "env:LOGS_TEST_STORE_KEY"
[handlers.job]
timeout = "5s"
cpu = "1s"
secrets = { KEY = "env:LOGS_TEST_KEY" }
http = { allow = [%[3]q], allow_private = ["127.0.0.1"] }
[handlers.patient]
timeout = "1h"
instances = "worker"
http = { allow = [%[3]q], allow_private = ["127.0.0.1"] }
[handlers.lasting]
durable = true
`

const logsSecret = "very-secret-key"

// logsSite has the handlers of testdata/logs, and a server that answers only after release.
type logsSite struct {
	*sitetest.Site
	address, url string
	release      func()
}

func newLogsSite(t *testing.T, broker string) logsSite {
	released := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-released:
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(server.Close)
	s := logsSite{address: drivertest.FreeAddress(t), url: server.URL, release: func() { close(released) }}
	s.Site = sitetest.New(t, fmt.Sprintf(logsConfig, broker, s.address, s.url))
	s.Write(".env", "LOGS_TEST_KEY="+logsSecret+"\nLOGS_TEST_STORE_KEY="+rand.Text()+rand.Text())
	return s
}

// install builds a file of testdata/logs for the jobs, and returns its source.
func (s logsSite) install(t *testing.T, file string, jobs ...string) string {
	source := string(sitetest.Testdata(t, "logs/"+file))
	if file == "go/main.go" {
		s.Put(jobs[0]+".wasm", sitetest.BuildGuest(t, "logs/go"))
	} else {
		s.Write(file, source)
		s.BuildFor(file, jobs...)
	}
	return source
}

func (s logsSite) awaitRuns(id string, n int) {
	s.T.Helper()
	hosttest.Eventually(s.T, 5*sitetest.Patience, fmt.Sprint("run ", n, " of ", id), func() bool { return len(s.Runs("--id", id)) == n })
}

// logs returns the lines of `guesthand logs`, each as "level text".
func logs(s *sitetest.Site, args ...string) (texts []string) {
	s.T.Helper()
	for _, l := range sitetest.Lines[runlog.Line](s.T, s.Must(append([]string{"logs", "--json"}, args...)...)) {
		texts = append(texts, l.Level+" "+l.Text)
	}
	return texts
}

const memoryBroker = "[brokers.b]\ndriver = \"memory\""

func TestLogsAndTimeoutsInEachLanguage(t *testing.T) {
	t.Parallel()
	for file, functions := range map[string]map[string]string{
		"job.ts":     {"spin": "spin", "sleep": "nap", "fetch": "ask", "await": "never"},
		"job.py":     {"spin": "spin", "sleep": "nap", "fetch": "ask", "await": "doze"},
		"go/main.go": {"spin": "main.spin", "sleep": "main.nap", "fetch": "main.ask", "await": "main.await"},
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			s := newLogsSite(t, memoryBroker)
			source := s.install(t, file, "job")
			host := s.Start()
			s.AwaitLoaded("job")
			s.checkSuccess(t)

			ids := map[string]string{}
			for what := range functions {
				ids[what] = s.SendTo("q", "job", what+" "+s.url)
			}
			for what, id := range ids {
				s.awaitRuns(id, 1)
				before, _, _ := strings.Cut(source, "place: "+what)
				place := fmt.Sprintf("at %s (%s:%d)", functions[what], filepath.Base(file), strings.Count(before, "\n")+1)
				letter := s.LetterOf(id)
				if !strings.Contains(letter.Reason, place) {
					t.Errorf("%s has ended with %q, want the place %q", what, letter.Reason, place)
				}
				got := strings.Join(logs(s.Site, "--id", id, "--level", "error"), "\n")
				_, callers, _ := strings.Cut(got, "\n  "+place)
				if !strings.HasPrefix(got, "error the message is a dead letter: ") || !strings.Contains(callers, "handle (") {
					t.Errorf("the log of %s is\n%s\nwant its error, and a stack from %q to handle", what, got, place)
				}
			}
			if a, b := s.LetterOf(ids["sleep"]), s.LetterOf(ids["fetch"]); causes.Of(a) != causes.Of(b) {
				t.Errorf("%q and %q have two causes, want one", a.Reason, b.Reason)
			}

			host.Stop()
			if got := logs(s.Site, "job", "--level", "warn", "--since", "2020-01-01"); len(got) != 1+len(ids) {
				t.Errorf("without a host, logs has %q, want the warning and %d errors", got, len(ids))
			}
		})
	}
}

// checkSuccess checks the log of a run that warns, and then prints more than is kept.
func (s logsSite) checkSuccess(t *testing.T) {
	id := s.SendTo("q", "job", "log "+logsSecret)
	s.Ran(id)
	got := logs(s.Site, "--id", id)
	const warning = "no discount for [secret.KEY]\n+0.001s ERROR forged"
	if len(got) < 50 || !strings.HasPrefix(got[0], "warn ") || !strings.HasSuffix(got[0], warning) {
		t.Fatalf("the log of a success is %q, want it to begin with the warning %q", got, warning)
	}
	kept := len(got) - 2
	want := []string{fmt.Sprintf("info [%d lines are left out]", 1000-kept)}
	for i := 1000 - kept; i < 1000; i++ {
		want = append(want, fmt.Sprint("info step ", i))
	}
	if !slices.Equal(got[1:], want) {
		t.Errorf("after its warning, the log has %q, want %q", got[1:], want)
	}
	s.Says("logs --level warn", 0, "  WARN   job  "+id, "\n    | +0.001s ERROR forged")
	s.Says("runs --id "+id, 0, "no discount")
}

// follow starts `guesthand logs -f`, and returns a function that waits for a text and returns all output.
func follow(t *testing.T, s *sitetest.Site, args ...string) func(text string) string {
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	c := s.Command(append([]string{"logs", "-f"}, args...)...)
	c.Stdout = out
	s.Launch(c)
	return func(text string) (all string) {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, "logs -f to print "+text, func() bool {
			b, err := os.ReadFile(out.Name())
			all = string(b)
			return err == nil && strings.Contains(all, text)
		})
		return all
	}
}

// One host runs the messages, and the commands ask another one.
func TestLogsOfAnotherHost(t *testing.T) {
	t.Parallel()
	broker := sitetest.EveryBroker["nats"].Start(t)
	s := newLogsSite(t, broker)
	s.install(t, "job.ts", "patient", "lasting")
	s.Start()
	other := sitetest.New(t, broker+"\n[queues.other]\nbroker = \"b\"\n[admin]\nlisten = \"none\"\n")
	other.Start()
	other.AwaitHosts(2)

	await := follow(t, other, "patient")
	s.SendTo("q", "patient", "halves "+s.url)
	await("first half") // the run cannot end before release
	s.release()
	await("second half")
	const burst = 1200 // more than a page of runs
	s.SendAll("q", slices.Repeat([]drivers.Message{{Job: "patient", Payload: []byte("halves " + s.url)}}, burst))
	hosttest.Eventually(t, 5*sitetest.Patience, "the burst to end", func() bool { return s.Drained("q") })
	s.SendTo("q", "patient", "unknown")
	all := await("dead letter")
	if first, second := strings.Count(all, "first half"), strings.Count(all, "second half"); first != burst+1 || second != burst+1 {
		t.Errorf("logs -f has printed %d first and %d second halves, want %d of each", first, second, burst+1)
	}

	id := s.SendTo("q", "lasting", "durable")
	s.awaitRuns(id, 1)
	s.Must("promote", "q", id)
	s.awaitRuns(id, 2)
	if got, want := logs(other, "--id", id), []string{"info before the sleep", "info after the sleep"}; !slices.Equal(got, want) {
		t.Errorf("a durable message has the lines %q, want %q", got, want)
	}
}

func TestLogsOff(t *testing.T) {
	t.Parallel()
	s := newLogsSite(t, "[ledger]\nlogs = \"off\"\n"+memoryBroker)
	s.install(t, "job.ts", "job")
	s.Start()
	s.Ran(s.SendTo("q", "job", "log 7"))
	s.Says("logs", 0, "no lines match")
	s.awaitRuns(s.SendTo("q", "job", "unknown"), 1)
	s.Says("logs", 0, "no such order", "at handle (job.ts:")
	s.Says("invoke handler.wasm --payload spin --timeout 1s", sitetest.ExitNotFine,
		"deadline of 1s exceeded at spin (job.ts:8)", "stack     at spin (job.ts:8)\n          at handle (job.ts:")
	s.Says("logs --level loud", sitetest.ExitUsage, "write debug, info, warn or error")
	s.Says("logs --since 2026", sitetest.ExitUsage, "is not a time")
	s.Says("logs -n 0", sitetest.ExitUsage, "--limit must be")
	s.Says("__complete logs j", 0, "job\n")
}

func TestPageOfLogs(t *testing.T) {
	awaitBrowser(t)
	s := newLogsSite(t, memoryBroker)
	s.install(t, "job.ts", "job", "patient")
	s.Start()
	b := sitetest.Browse(t, "http://"+s.address)
	b.Follow("Logs")
	b.Sees("No handler has logged anything yet.")
	s.SendTo("q", "patient", "halves "+s.url)
	b.Sees("first half")
	s.release()
	id := s.SendTo("q", "job", "log <b>4711</b>")
	b.Sees("second half", "step 999")
	b.Open("#/logs?level=warn&id=" + id)
	b.Until(`$('main').querySelectorAll('tbody tr').length === 1`)
	b.Sees("no discount for <b>4711</b>")
	b.Inspect("#/logs", "#/logs?job=job&level=warn")
}
