package engine_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// meeting is a server that answers its requests only when size of them are there at the same time. It never
// answers requests for /never.
type meeting struct {
	*httptest.Server
	client     *egress.Client
	size       int
	came, gone chan string // the paths of the requests that arrived, and of the cancelled ones

	mu   sync.Mutex
	here int
	met  chan struct{} // closed when size requests are here
}

func newMeeting(t *testing.T, size int) *meeting {
	s := &meeting{size: size, came: make(chan string, 1000), gone: make(chan string, 1000), met: make(chan struct{})}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	s.client = egress.New(egress.Options{Allow: allow(t, s.URL), Private: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	t.Cleanup(s.client.Close)
	return s
}

// ServeHTTP implements http.Handler.
func (s *meeting) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	met := s.met
	if s.here++; s.here == s.size {
		close(met)
		s.met, s.here = make(chan struct{}), 0
	}
	s.mu.Unlock()
	if r.URL.Path == "/never" {
		met = nil
	}
	s.came <- r.URL.Path
	select {
	case <-met:
		w.Header().Set("X-Path", r.URL.Path)
		w.Header()["X-Two"] = []string{"a", "b"}
		fmt.Fprintf(w, "%s%s", strings.Repeat("x", 10_000), r.URL.Path)
	case <-r.Context().Done():
		s.gone <- r.URL.Path
	}
}

// asking is a payload for the guests that make several requests, and what they answer.
func (s *meeting) asking(how string, requests int) (payload, answer string) {
	urls, answers := []string{how}, []string{}
	for i := range requests {
		urls = append(urls, fmt.Sprintf("%s/%d", s.URL, i))
		answers = append(answers, fmt.Sprintf("200 /%d [a b] %s/%d", i, strings.Repeat("x", 10_000), i))
	}
	return strings.Join(urls, " "), strings.Join(answers, "\n")
}

// Requests that a Go handler makes in goroutines are in flight at the same time, and each gets its own
// response. If one of them waited for another, the server would answer none.
func TestGoFetchesTogether(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	s := newMeeting(t, 4)
	for _, mode := range []engine.Instances{engine.Fresh, engine.Reuse} {
		m := started(t, e, goGuest(t, "fetches"), engine.Config{Timeout: time.Minute, HTTP: s.client, Instances: mode})
		for _, requests := range []int{4, 4, 40} { // of more than 16, the SDK starts the others later
			payload, want := s.asking("fetch", requests)
			if r := run(m, payload); r.End.Word() != "success" || string(r.Output) != want {
				t.Errorf("%s, %d requests: Run() = %+v with %.200q, want success with %.200q", mode, requests, r.End, r.Output, want)
			}
		}
	}
}

// While a goroutine waits for a response, timers fire and other goroutines run.
func TestGoFetchStopsNoTimer(t *testing.T) {
	s := newMeeting(t, 2)
	m := started(t, cachingEngine(t, engine.Options{}), goGuest(t, "fetches"), engine.Config{Timeout: time.Minute, HTTP: s.client})
	for _, how := range []string{"tick", "timer", "reset"} {
		payload, want := s.asking(how, 2)
		if r := run(m, payload); r.End.Word() != "success" || string(r.Output) != want {
			t.Errorf("%s: Run() = %+v with %.200q, want success with %.200q", how, r.End, r.Output, want)
		}
	}
	if r := run(m, "timeout "+s.URL+"/never"); !bytes.HasSuffix(r.Output, []byte("context deadline exceeded")) {
		t.Errorf("timeout: %+v, %.200q", r.End, r.Output)
	}
}

// A handler without other goroutines or timers does not poll. With a timer it polls once for each request, where Go's
// scheduler would poll twice. If this fails with a new version of Go, check findTimers in the SDK.
func TestGoFetchesAlone(t *testing.T) {
	s := newMeeting(t, 1)
	m := started(t, cachingEngine(t, engine.Options{}), goGuest(t, "fetches"),
		engine.Config{Timeout: time.Minute, HTTP: s.client, Origin: engine.NewOrigin()})
	for how, polls := range map[string]int{"alone": 0, "patient": 2} {
		payload, want := s.asking(how, 2)
		j := new(memoryJournal).next(t, 10)
		r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte(payload), Journal: j}})
		polled := len(slices.DeleteFunc(j.steps, func(s engine.Step) bool { return s.Wait == nil }))
		if string(r.Output) != want || polled != polls {
			t.Errorf("%s: polled %d times; %+v, %.200q", how, polled, r.End, r.Output)
		}
	}
}

// A journal names requests by their ids. They must not depend on whether earlier requests used http_send or http_start.
func TestRequestIDsAfterUpgrade(t *testing.T) {
	s := newMeeting(t, 1)
	m := started(t, cachingEngine(t, engine.Options{}), goGuest(t, "fetches"),
		engine.Config{Timeout: time.Minute, HTTP: s.client, Origin: engine.NewOrigin()})
	for _, how := range []string{"second", "second+timer"} {
		payload, want := s.asking(how, 2)
		j := new(memoryJournal).next(t, 10)
		r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte(payload), Journal: j}})
		ready := slices.DeleteFunc(j.steps, func(s engine.Step) bool { return s.Wait == nil || len(s.Wait.Ready) == 0 })
		if string(r.Output) != want || len(ready) == 0 {
			t.Fatalf("%s: %d waits; %+v, %.200q", how, len(ready), r.End, r.Output)
		}
		if got := ready[len(ready)-1].Wait.Ready; !slices.Equal(got, []uint32{4}) {
			t.Errorf("%s: the second request has the id %v, want 4", how, got)
		}
	}
}

// A request that timed out in an earlier run times out again, also if the handler now polls more often or less often.
func TestTimeoutAfterUpgrade(t *testing.T) {
	s := newMeeting(t, 1)
	e := cachingEngine(t, engine.Options{Logger: slog.New(slog.DiscardHandler)})
	m := started(t, e, goGuest(t, "fetches"), engine.Config{Timeout: time.Minute, HTTP: s.client, Origin: engine.NewOrigin()})
	upgrade := func(later int, versions ...string) {
		j := new(memoryJournal)
		for _, how := range versions {
			payload, want := s.asking(how+" "+s.URL+"/never", later)
			j = j.next(t, 10)
			r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte(payload), Journal: j}})
			first, rest, _ := strings.Cut(string(r.Output), "\n")
			if !strings.HasSuffix(first, "context deadline exceeded") || rest != want {
				t.Errorf("%s of %q, %d later requests: %+v, %.200q", how, versions, later, r.End, r.Output)
			}
		}
	}
	for _, later := range []int{0, 2} {
		upgrade(later, "timeout", "timeout+goroutine")
		upgrade(later, "timeout+goroutine", "timeout")
		upgrade(later, "late", "late+goroutine")
		upgrade(later, "late+goroutine", "late") // the first run does not poll at all
	}
}

// net/http's client sends its requests through the host, also at the same time. Its errors say what the host said.
func TestGoClient(t *testing.T) {
	s := newMeeting(t, 4)
	e := cachingEngine(t, engine.Options{Logger: slog.New(slog.DiscardHandler)})
	m := started(t, e, goGuest(t, "client"), engine.Config{Timeout: time.Minute, HTTP: s.client})
	if info := m.Info(); (info.Image != nil) != images() {
		t.Errorf("the requests during the start prevent an image: %s", info.Note)
	}
	if r := run(m, "warm"); r.End.Word() != "success" {
		t.Error(r.End.Text)
	}
	payload, want := s.asking("", 4)
	if r := run(m, payload); string(r.Output) != want {
		t.Errorf("Run() = %+v with %.200q, want %.200q", r.End, r.Output, want)
	}
	hasty := egress.New(egress.Options{Allow: allow(t, s.URL), Private: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}, Timeout: 50 * time.Millisecond})
	t.Cleanup(hasty.Close)
	m = started(t, e, goGuest(t, "client"), engine.Config{Timeout: time.Minute, HTTP: hasty})
	never := s.URL + "/never"
	want = fmt.Sprintf("timeout: Get %q: timed out\nforbidden: Get \"https://other.example\": not granted", never)
	if r := run(m, never+" https://other.example"); string(r.Output) != want {
		t.Errorf("%+v\n%s\nwant\n%s", r.End, r.Output, want)
	}
}

// A request ends with its context, and with the run. A handler that forgets one does not succeed without it.
func TestRequestsEnd(t *testing.T) {
	s := newMeeting(t, 2)
	e := cachingEngine(t, engine.Options{Logger: slog.New(slog.DiscardHandler)})
	urls := s.URL + "/never " + s.URL + "/1"
	m := started(t, e, goGuest(t, "fetches"), engine.Config{Timeout: time.Minute, HTTP: s.client})
	if r := run(m, "cancel "+urls); r.End.Word() != "success" || !strings.Contains(string(r.Output), "context canceled\n") {
		t.Errorf("cancel: %+v, %q", r.End, r.Output)
	}
	<-s.gone
	m = started(t, e, goGuest(t, "fetches"), engine.Config{Timeout: time.Second, HTTP: s.client})
	if r := run(m, "forget "+urls); r.End.Cause != abi.Timeout {
		t.Errorf("forget: %+v, want a timeout", r.End)
	}
	s = newMeeting(t, 3)
	payload := []byte("fetch" + strings.Repeat(" "+s.URL+"/never", 3))
	for _, cause := range []abi.Cause{abi.Timeout, abi.Cancelled} {
		cfg := engine.Config{Timeout: time.Minute, HTTP: s.client}
		if cause == abi.Timeout {
			cfg.Timeout = time.Second
		}
		m := started(t, e, goGuest(t, "fetches"), cfg)
		c := engine.Call{Input: engine.Input{Payload: payload}}
		go func() {
			for range 3 {
				<-s.came
			}
			if cause == abi.Cancelled {
				c.Stop(cause)
			}
		}()
		if r := m.Run(&c); r.End.Cause != cause {
			t.Errorf("Run() = %+v, want the cause %s", r.End, cause)
		}
		for range 3 {
			<-s.gone
		}
	}
}

// A run can have 16 requests at once. They end with it, and the next run has nothing of them.
func TestOpenRequests(t *testing.T) {
	for _, mode := range []engine.Instances{engine.Fresh, engine.Reuse} {
		var log bytes.Buffer
		e := newEngine(t, engine.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		s := newMeeting(t, 1)
		m := started(t, e, wat(t, "requests"), engine.Config{HTTP: s.client, Instances: mode})
		for range 3 {
			r := run(m, "GET "+s.URL+"/never")
			want := []int32{abi.MaxOpenRequests, abi.ErrTooLarge, abi.ErrAbsent}
			got := make([]int32, 3)
			if _, err := binary.Decode(r.Output, binary.LittleEndian, got); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: %v, want %v, %+v", mode, got, want, r.End)
			}
		}
		if want := "a run can have 16 requests at once; wait for one first"; strings.Count(log.String(), want) != 3 {
			t.Errorf("%s: not said three times: %s; log %s", mode, want, log.String())
		}
		m = started(t, e, wat(t, "requests"), engine.Config{HTTP: s.client, HTTPCalls: 5, Instances: mode})
		if r := run(m, "GET "+s.URL+"/never"); len(r.Output) == 0 || r.Output[0] != 5 {
			t.Errorf("%s: of 5 requests %v were made", mode, r.Output)
		}
	}
}

// The requests of a script go out at the same time too, and timers run while it waits for them.
func TestJavaScriptFetchesTogether(t *testing.T) {
	const script = `
		const show = async (r) => [r.status, r.headers.get("X-Path"), "[" + r.headers.get("x-two").replace(",", "") + "]", await r.text()].join(" ");
		const sleep = (ms) => new Promise((wake) => setTimeout(wake, ms));
		export default async function (message) {
			const [how, ...urls] = message.text.split(" ");
			if (how === "tick") {
				const first = fetch(urls[0]);
				await sleep(5);
				return (await Promise.all([first, fetch(urls[1])].map(async (r) => show(await r)))).join("\n");
			}
			if (how === "race") return Promise.race([fetch(urls[0]), sleep(20).then(() => "late")]);
			return (await Promise.all(urls.map(async (url) => show((await fetch(url)).check())))).join("\n");
		}`
	e := cachingEngine(t, engine.Options{Logger: slog.New(slog.DiscardHandler)})
	for _, mode := range []engine.Instances{engine.Fresh, engine.Reuse} {
		for _, tt := range []struct {
			how            string
			size, requests int
		}{{"fetch", 4, 4}, {"fetch", 4, 40}, {"tick", 2, 2}} {
			s := newMeeting(t, tt.size)
			m := started(t, e, sdk.JavaScript("h.js", []byte(script)), engine.Config{Timeout: time.Minute, HTTP: s.client, Instances: mode})
			payload, want := s.asking(tt.how, tt.requests)
			if r := run(m, payload); r.End.Word() != "success" || string(r.Output) != want {
				t.Errorf("%s, %+v: Run() = %+v with %.200q, want success with %.200q", mode, tt, r.End, r.Output, want)
			}
			if r := run(m, "race "+s.URL+"/never"); string(r.Output) != "late" {
				t.Errorf("%s: a timer: %+v, %.200q", mode, r.End, r.Output)
			}
		}
	}
}
