package authoring_test

import (
	"bufio"
	"compress/gzip"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// arrivals are the words that a test's servers have received.
type arrivals struct {
	mu    sync.Mutex
	words []string
}

func (a *arrivals) add(words ...string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.words = append(a.words, words...)
}

func (a *arrivals) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.words)
}

func (a *arrivals) take() (words []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	words, a.words = a.words, nil
	return words
}

func (a *arrivals) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/silent" {
		<-r.Context().Done()
		return
	}
	a.add(r.RequestURI[1:])
	if r.URL.Path == "/broken" || (r.URL.Path == "/flaky" && a.count() == 1) {
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// serveLines returns the port of a server that notes each line, and answers questions.
func (a *arrivals) serveLines(t *testing.T) int {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		served.Wait()
	})
	served.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			served.Go(func() {
				defer c.Close()
				lines := bufio.NewScanner(c)
				lines.Buffer(nil, 1<<20)
				for lines.Scan() {
					a.add(strings.TrimSpace(lines.Text()))
					if strings.HasSuffix(lines.Text(), "?") {
						fmt.Fprintln(c, "yes")
					}
				}
			})
		}
	})
	return l.Addr().(*net.TCPAddr).Port
}

// newEndingSite configures the jobs fresh, reuse and durable.
func newEndingSite(t *testing.T, web http.Handler, lines int) *sitetest.Site {
	server := httptest.NewServer(web)
	t.Cleanup(server.Close)
	config := `
admin.listen = "none"
store.key = "file:store.key"
brokers.b.driver = "embedded"
queues.q = { broker = "b", concurrency = 1, retry = { max_attempts = 2, base = "10ms" } }
`
	tcp := fmt.Sprintf("tcp = { allow = ['127.0.0.1:%d'], allow_private = ['127.0.0.1'] }\n", lines)
	for job, more := range map[string]string{"fresh": tcp, "reuse": tcp + "instances = 'reuse'", "durable": "durable = true"} {
		config += fmt.Sprintf(`[handlers.%s]
start_timeout = "5m"
timeout = "2m"
memory = "256MiB"
config = { WEB = "%s", LINES = "%d" }
http = { allow = ["%s"], allow_private = ["127.0.0.1"] }
%s
`, job, server.Listener.Addr(), lines, server.URL, more)
	}
	s := sitetest.New(t, config)
	s.Write("store.key", "sixteen or more random characters")
	return s
}

// startAlike starts a host on which other jobs have the module of the job fresh.
func startAlike(s *sitetest.Site, jobs ...string) *sitetest.Process {
	wasm, err := os.ReadFile(s.Plugin("fresh.wasm"))
	if err != nil {
		s.T.Fatal(err)
	}
	for _, job := range jobs {
		s.Put(job+".wasm", wasm)
	}
	p := s.Start()
	for _, job := range append(jobs, "fresh") {
		s.AwaitLoaded(job)
	}
	return p
}

// lastError sends a message, waits for its end, and returns its id and the error of its last run.
func lastError(s *sitetest.Site, job, payload string) (id, text string) {
	id = s.SendTo("q", job, payload)
	hosttest.Eventually(s.T, 10*sitetest.Patience, "the end of "+payload, func() bool {
		rows := s.Runs("--id", id)
		if len(rows) > 0 {
			text = rows[0].Error
		}
		return len(rows) > 0 && rows[0].Final()
	})
	return id, text
}

func warningsOf(p *sitetest.Process, id string) string {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	return strings.Join(slices.DeleteFunc(slices.Clone(p.Lines), func(line string) bool {
		return !strings.Contains(line, id) || !strings.Contains(line, "WARN")
	}), "\n")
}

func TestPythonFinishesItsWork(t *testing.T) {
	t.Parallel()
	var got arrivals
	s := newEndingSite(t, &got, got.serveLines(t))
	if err := os.CopyFS(s.Dir, os.DirFS("testdata/python/ending")); err != nil {
		t.Fatal(err)
	}
	s.Must("build", "job.py", "--no-start", "-o", s.Plugin("fresh.wasm"))
	p := startAlike(s, "reuse", "durable")
	const all, both = "fresh reuse durable", "fresh reuse"
	for _, tc := range []struct{ jobs, function, arrives, failure, warning string }{
		{jobs: all + " reuse", function: "batch", arrives: "done"},
		{jobs: both, function: "batch_and_failure", arrives: "done", failure: "given up"},
		{jobs: "durable", function: "batch_and_retry", arrives: "flaky flaky done"},
		{jobs: all + " reuse", function: "buffered_log", arrives: "done"},
		{jobs: "fresh durable", function: "at_exit", arrives: "first done"},
		{jobs: "reuse", function: "at_exit", warning: "share the instance, begun at job.py:"},
		{jobs: "fresh", function: "failing_exit", arrives: "broken broken", failure: "atexit's function post, begun at job.py:"},
		{jobs: "fresh durable", function: "joined_keep_alive"},
		{jobs: "fresh", function: "hook", arrives: "KeyError", failure: "task"},

		{jobs: all, function: "daemon", arrives: "done"},
		{jobs: all, function: "distant_timer", warning: "dropped: a timer, begun at job.py:"},
		{jobs: all, function: "endless_daemon", warning: "(tick), which waits at job.py:"},
		{jobs: both, function: "repeating_timer"},
		{jobs: "fresh", function: "idle_daemon"},
		{jobs: both, function: "failing_thread", arrives: "broken broken", failure: "(post), begun at job.py:"},
		{jobs: all + " reuse", function: "executor", arrives: "done"},
		{jobs: both, function: "failing_executor", arrives: "broken broken", failure: "executor, begun at job.py:"},
		{jobs: both, function: "watched_executor", arrives: "broken"},

		{jobs: all, function: "task", arrives: "done"},
		{jobs: both, function: "task_with_thread", arrives: "done"},
		{jobs: all, function: "failing_task", arrives: "broken broken", failure: "the task post_later, begun at job.py:"},
		{jobs: all, function: "distant_task", warning: "dropped: the task post_later, begun at job.py:"},
		{jobs: "fresh", function: "race", arrives: "done", warning: "dropped: the task post_later"},
		{jobs: both, function: "callbacks", arrives: "done", warning: "dropped: a timer, begun at job.py:"},
		{jobs: "fresh", function: "failing_callback", arrives: "broken broken", failure: "a timer, begun at job.py:"},
		{jobs: both, function: "timer_of_library", arrives: "done"},
		{jobs: both, function: "own_loop", arrives: "done"},
		{jobs: "fresh", function: "loop_in_daemon", arrives: "done"},
		{jobs: "fresh", function: "cancelled_by_run", warning: "dropped: the task post_later"},

		{jobs: all, function: "unread_response", arrives: "done"},
		{jobs: "fresh", function: "closed_request", arrives: "first done"},
		{jobs: "fresh", function: "buffered_socket", arrives: "done"},
		{jobs: "fresh", function: "stream", arrives: "done"},
		{jobs: "fresh", function: "stream_in_run", arrives: "done"},
		{jobs: both, function: "conversation", arrives: "first? done"},
		{jobs: "fresh", function: "idle_stream"},
		{jobs: both, function: "idle_sockets", arrives: "hello? hello?"},
		{jobs: "fresh", function: "woken_reader", arrives: "hello? again?"},
		{jobs: "fresh", function: "query", arrives: "find?where={%22a%22:%22%3C%C3%A9%3E%22}"},

		{jobs: both, function: "reader_gives_way", arrives: "there? yes"},
		{jobs: "fresh", function: "main_gives_way", arrives: "there? yes"},
		{jobs: "fresh", function: "reader_with_lock", arrives: "done"},
		{jobs: both, function: "late_reader", arrives: "there? yes"},
		{jobs: "fresh", function: "many_readers", arrives: strings.TrimSpace(strings.Repeat("there? ", 70))},
		{jobs: "fresh", function: "readers_share_lock", arrives: strings.TrimSpace(strings.Repeat("there? ", 70))},
		{jobs: "fresh", function: "socket_of_loop", arrives: "there? yes"},

		{jobs: "fresh", function: "collected", warning: "may not have sent what is in events, begun at job.py:"},
		{jobs: both, function: "sleep_of_library", warning: "which sleeps at /vendor.py:"},
		{jobs: both, function: "task_of_library", warning: "once, which sleeps at /vendor.py:"},
		{jobs: "fresh", function: "batch_of_library", warning: "may not have sent what is in pair"},
		{jobs: "fresh", function: "ping_of_library"},

		{jobs: "fresh", function: "caught_process", failure: "not complete: a handler cannot start processes"},
		{jobs: "fresh", function: "process_of_library", warning: "cannot start processes"},
		{jobs: "fresh", function: "probe_of_machine"},
		{jobs: "fresh", function: "caught_datagram", warning: "neither UDP nor Unix sockets (at job.py:"},

		{jobs: "fresh", function: "delete", failure: "in folders.write: '/srv/media/7.zip'"},
		{jobs: "fresh", function: "caught_delete", failure: "cannot delete '/srv/media/7.zip'"},
		{jobs: both + " reuse", function: "search", warning: "'/srv/inbox' was not found at job.py:"},
		{jobs: "fresh", function: "search_by_library", warning: "'/srv/media/7.zip' was not found at job.py:"},
		{jobs: "fresh", function: "other_files"},
	} {
		for job := range strings.FieldsSeq(tc.jobs) {
			t.Run(tc.function+"/"+job, func(t *testing.T) {
				defer got.take()
				id, failure := lastError(s, job, tc.function)
				if !strings.Contains(failure, tc.failure) || (tc.failure == "" && failure != "") {
					t.Fatalf("the run's error is %q, want %q", failure, tc.failure)
				}
				hosttest.Eventually(t, sitetest.Patience, fmt.Sprintf("the words %q and the warning %q", tc.arrives, tc.warning), func() bool {
					return got.count() >= len(strings.Fields(tc.arrives)) && strings.Contains(warningsOf(p, id), tc.warning)
				})
				if words := strings.Join(got.take(), " "); words != tc.arrives {
					t.Errorf("the servers got %q, want %q", words, tc.arrives)
				}
				warnings := warningsOf(p, id)
				if tc.failure+tc.warning == "" && (strings.Contains(warnings, "job.py") || strings.Contains(warnings, "dropped")) {
					t.Errorf("want no warning, got %s", warnings)
				}
			})
		}
	}
}

func TestTimeLimitOfACall(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.TCPQueue+"[handlers.tasks]\nsend = ['q']\nstart_timeout = '5m'\n")
	s.Write("tasks.py", `import celery
@celery.shared_task
def job(first=False):
    if first: job.apply_async(time_limit=5)`)
	s.Must("build", "tasks.py", "--no-start", "-o", s.Plugin("tasks.wasm"))
	p := s.Start()
	id, _ := lastError(s, "tasks", `{"first": true}`)
	hosttest.Eventually(t, sitetest.Patience, "the warning", func() bool {
		return strings.Contains(warningsOf(p, id), "time_limit=5 in this call of tasks.job has no effect")
	})
}

// Sentry and OpenTelemetry get the batches and the error of each task, and Powertools sees no cold start.
func TestMovingObservedTask(t *testing.T) {
	libraries := sitetest.MovingLibraries(t)
	t.Parallel()
	var got arrivals
	s := newEndingSite(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var body []byte
		var err error
		if r.Header.Get("Content-Encoding") == "gzip" {
			r.Body, err = gzip.NewReader(r.Body)
		}
		if err == nil {
			body, err = io.ReadAll(r.Body)
		}
		if err != nil {
			t.Error(err)
		}
		got.add(regexp.MustCompile(`mark-\w+`).FindAllString(string(body), -1)...)
	}), got.serveLines(t))
	s.BuildMoved(libraries, "observed.py", "fresh")
	startAlike(s, "reuse")
	for _, job := range []string{"fresh", "reuse", "reuse"} {
		_, failure := lastError(s, job, "[[], {}, {}]")
		marks := slices.Compact(slices.Sorted(slices.Values(got.take())))
		if want := []string{"mark-error", "mark-log", "mark-span"}; !slices.Equal(marks, want) {
			t.Errorf("%s: the server got %q, want %q; the run's error is %s", job, marks, want, failure)
		}
	}
}
