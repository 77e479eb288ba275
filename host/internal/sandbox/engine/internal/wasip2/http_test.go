package wasip2_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Cases of wasi:http's error-code, as web.rs prints them.
const (
	connectionRefused  = "error 6"
	readTimeout        = "error 9"
	requestDenied      = "error 15"
	requestBodySize    = "error 17"
	responseIncomplete = "error 25"
	internalError      = "error 38"
)

func TestStatusIsTheOutcome(t *testing.T) {
	h := load(t, "web", engine.Config{})
	h.run("status 200").wantResult("the body")
	h.run("status 299 content-length=8").wantResult("the body")
	for status, want := range map[int]abi.Kind{400: abi.Permanent, 499: abi.Permanent,
		408: abi.Retry, 425: abi.Retry, 429: abi.Retry, 500: abi.Retry} {
		h.run("status %d", status).wantOutcome(want, fmt.Sprintf("status %d: the body", status))
	}
	for _, status := range []int{101, 302, 600} {
		h.run("status %d", status).wantOutcome(abi.Retry, "not an outcome")
	}
	h.run("status 503 retry-after=soon").wantOutcome(abi.Retry)
	date := time.Now().Add(100 * 24 * time.Hour).UTC().Format(http.TimeFormat)
	date = strings.ReplaceAll(date, " ", "_") // spaces separate the words of a payload
	for value, want := range map[string]time.Duration{"7200": 2 * time.Hour, date: 100 * 24 * time.Hour} {
		r := h.run("status 429 Retry-After=%s", value).wantOutcome(abi.RetryAfter)
		if r.End.Outcome.Delay.Round(10*time.Minute) != want {
			t.Errorf("Retry-After %s gave the delay %v, want %v", value, r.End.Outcome.Delay, want)
		}
	}
}

func TestIncompleteResponseIsAFailure(t *testing.T) {
	h := load(t, "web", engine.Config{})
	h.run("nothing").wantOutcome(abi.Retry, "without setting a response")
	h.run("error broken").wantOutcome(abi.Retry, "internal-error: broken")
	h.run("status 200 leave").wantOutcome(abi.Retry, "never finished the body")
	h.run("status 200 drop").wantOutcome(abi.Retry, "dropped without finish")
	h.run("status 200 content-length=9").wantOutcome(abi.Retry, "8 bytes for a content-length of 9")
	h.run("status 200 trailers").wantOutcome(abi.Retry, "cannot send trailers")
	h.run("large").wantOutcome(abi.Retry, "too large", "the limit of result is 1")
}

func TestMessageBecomesHeaders(t *testing.T) {
	r := load(t, "web", engine.Config{}).runInput(engine.Input{ID: "a\nb", Job: "greet", Payload: []byte("headers"),
		Tally: drivers.Tally{Failures: 2}, Headers: drivers.Header{"Tenant": {"north"}, "Guesthand-Job": {"forged"}}})
	r.wantIn("result", string(r.Output), []string{"guesthand-id: a%0Ab\nguesthand-job: greet\n",
		"guesthand-attempt: 3\n", "content-length: 7\ntenant: north\n"})
	if strings.Contains(string(r.Output), "forged") {
		t.Errorf("the headers are %q, want only the host's guesthand-job", r.Output)
	}
}

func TestUnusualHeadersOfAMessage(t *testing.T) {
	long := strings.Repeat("x", 100_000)
	r := load(t, "web", engine.Config{}).runInput(engine.Input{Payload: []byte("headers"), Headers: drivers.Header{
		"Empty": {""}, "Twice": {"first", "second"}, "City": {"Zürich"}, "Binary": {"\x00\x7f"}, "Long": {long},
		"Two Words": {"dropped"}, "Host": {"dropped"}, "Content-Length": {"dropped"}}})
	r.wantIn("result", string(r.Output), []string{"\nempty: \n", "\ntwice: first\n", "\ncity: Zürich\n", "\nbinary: %00%7F\n", long})
	if strings.Contains(string(r.Output), "dropped") {
		t.Errorf("the headers are %.2000q, want none that a request cannot have", r.Output)
	}
}

func TestNothingCanBeInjectedIntoAHead(t *testing.T) {
	load(t, "web", engine.Config{}).run("rules").wantResult("[1, 1, 1, 2] 3 [1, 1, 1, 1] [1, 1, 1, 1] 1")
}

// site is a server with a configuration that grants it.
type site struct {
	*httptest.Server
	address  string
	cfg      engine.Config
	complete atomic.Int64 // requests whose body has arrived in full
}

func newSite(t *testing.T) *site {
	s := new(site)
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	s.address = s.Listener.Addr().String()
	target, err := egress.ParseTarget(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	client := egress.New(egress.Options{Allow: []egress.Target{target}, MaxUpload: 1 << 30, MaxDownload: 1 << 30,
		Private: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}})
	t.Cleanup(client.Close)
	s.cfg = engine.Config{HTTP: client, Timeout: time.Minute}
	return s
}

// ServeHTTP ignores failed writes, which the handler reports.
func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	size, err := io.Copy(io.Discard, r.Body)
	if err != nil {
		return
	}
	s.complete.Add(1)
	switch r.URL.Path {
	case "/large":
		pieces, _ := strconv.Atoi(r.URL.RawQuery)
		piece := make([]byte, 64<<10)
		for range pieces {
			w.Write(piece)
		}
	case "/moved":
		w.Header().Set("Location", "/")
		w.WriteHeader(http.StatusFound)
	case "/hangs-up":
		panic(http.ErrAbortHandler)
	case "/silent":
		<-r.Context().Done()
	case "/stalls":
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	case "/busy":
		w.WriteHeader(http.StatusServiceUnavailable)
	case "/short-stalls", "/short-breaks":
		w.Header().Set("Content-Length", "2")
		w.Write([]byte("o"))
		http.NewResponseController(w).Flush()
		if r.URL.Path == "/short-stalls" {
			<-r.Context().Done()
		}
	case "/breaks":
		http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	default:
		fmt.Fprintf(w, "%s %s %d %s", r.Method, r.RequestURI, size, r.Header.Get("Colour"))
	}
}

func TestRequests(t *testing.T) {
	s := newSite(t)
	h := load(t, "web", s.cfg)
	for request, want := range map[string]string{
		"/a?b=c 0 colour=red":           "200 GET /a?b=c 0 red",
		"/ 2":                           "200 POST / 8192 ",
		"/ 100":                         "200 POST / 409600 ",
		"/ 1 content-length=4096 leave": "200 POST / 4096 ",
		"/ 2 ask-first":                 "200 POST / 8192 ",
		"/ 1 get":                       "200 GET / 4096 ",
		"/moved 0":                      "302 ",
		"/silent 0 first-byte":          readTimeout,
		"/stalls 0 between-bytes":       "200 " + readTimeout,
		"/short-stalls 0 between-bytes": "200 " + readTimeout,
		"/short-breaks 0":               "200 " + responseIncomplete,
		"/ 0 drop":                      "200 GET / 0 ",
		"/breaks 0":                     "200 " + responseIncomplete,
	} {
		h.run("request %s %s", s.address, request).wantResult(want)
	}
}

func TestBrokenConnectionIsInTheLog(t *testing.T) {
	s := newSite(t)
	r := load(t, "web", s.cfg).run("request %s /hangs-up 0", s.address).wantResult(internalError)
	r.wantIn("log", r.log, []string{"EOF"})
}

func TestTrailersTellWhetherTheBodyWasComplete(t *testing.T) {
	s := newSite(t)
	h := load(t, "web", s.cfg)
	h.run("trailers %s /large?64", s.address).wantResult("trailers 0")
	h.run("trailers %s /breaks", s.address).wantResult(responseIncomplete)
}

func TestSplice(t *testing.T) {
	s := newSite(t)
	h := load(t, "web", s.cfg)
	if r := h.run("pass %s /large?12", s.address).wantOutcome(abi.Success); len(r.Output) != 12*64<<10 {
		t.Errorf("the result has %d bytes, want %d", len(r.Output), 12*64<<10)
	}
	h.run("pass %s /large?64", s.address).wantOutcome(abi.Retry, "too large")
	h.run("pass %s /breaks", s.address).wantOutcome(abi.Retry, "dropped without finish")
}

// A GET may leave before its body is finished, but then bytes for that body must not vanish in silence.
func TestLateBodyOfAGetIsAnError(t *testing.T) {
	s := newSite(t)
	load(t, "web", s.cfg).run("request %s / 1 get ask-first", s.address).wantCause(abi.Trap, "a write has failed")
}

func TestBodiesStreamAndMemoryIsFreed(t *testing.T) {
	s := newSite(t)
	h := load(t, "web", s.cfg)
	for _, r := range []run{
		h.run("request %s / %d", s.address, 8<<10).wantResult(fmt.Sprintf("200 POST / %d ", 32<<20)),
		h.run("request %s /large?512 0", s.address).wantResult(fmt.Sprintf("200 %d bytes", 32<<20)),
		h.run("many %s /large?1 5 100", s.address).wantResult("500"),
	} {
		if r.Memory > 12<<20 {
			t.Errorf("%q: the instance has %d bytes, want under 12 MiB", r.payload, r.Memory)
		}
	}
	few := h.run("many %s / 10 1", s.address).wantResult("10")
	if many := h.run("many %s / 2000 1", s.address).wantResult("2000"); many.Memory > few.Memory {
		t.Errorf("2000 requests took %d bytes, want the %d of 10 requests", many.Memory, few.Memory)
	}
}

func TestIncompleteBodyNeverArrivesAsComplete(t *testing.T) {
	s := newSite(t)
	h := load(t, "web", s.cfg)
	for _, pieces := range []int{1, 100, 2500} { // one that waits in the guest, one in the host, and one that streams
		h.run("request %s / %d drop", s.address, pieces).wantResult(internalError)
	}
	h.run("request %s / 1 content-length=5000", s.address).wantResult(requestBodySize)
	h.run("request %s / 2 content-length=5000", s.address).wantResult(requestBodySize)
	h.run("request %s / 1 trailers", s.address).wantResult(internalError)
	h.run("request %s / 1 leave", s.address).wantCause(abi.Trap, "cannot happen")
	h.run("forget %s / leave", s.address).wantOutcome(abi.Retry, "a POST was not sent")
	s.Close()
	if n := s.complete.Load(); n != 0 {
		t.Errorf("the server got %d complete requests, want none", n)
	}
}

func TestForgottenRequestIsDeliveredOrFailsTheRun(t *testing.T) {
	s := newSite(t)
	h := load(t, "web", s.cfg)
	h.run("forget %s /", s.address).wantResult("")
	if n := s.complete.Load(); n != 1 {
		t.Errorf("the server got %d requests, want 1", n)
	}
	h.run("request %s /busy 1", s.address).wantResult("503 ")
	h.run("forget %s /busy", s.address).wantOutcome(abi.Retry, "a POST that it did not wait for has failed: the server answered 503")
	s.Close()
	h.run("request %s / 0", s.address).wantResult(connectionRefused)
	h.run("forget %s /", s.address).wantOutcome(abi.Retry, "a POST that it did not wait for has failed")
}

func TestRequestsNeedAGrant(t *testing.T) {
	s := newSite(t)
	for _, cfg := range []engine.Config{{}, newSite(t).cfg} {
		h := load(t, "web", cfg)
		h.run("request %s / 0", s.address).wantResult(requestDenied).wantWarning("http.allow")
		h.run("request %s / 100", s.address).wantResult(requestDenied).wantWarning("http.allow")
	}
	if n := s.complete.Load(); n != 0 {
		t.Errorf("the server got %d requests, want none", n)
	}
}
