package engine_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// web replaces the HTTP client and records the requests.
type web struct {
	response *egress.Response
	err      error
	hang     bool

	mu    sync.Mutex
	asked []egress.Request
}

func (w *web) Do(ctx context.Context, r egress.Request) (*egress.Response, error) {
	r.Body = bytes.Clone(r.Body)
	r.Reserve = nil // functions cannot be compared
	w.mu.Lock()
	w.asked = append(w.asked, r)
	w.mu.Unlock()
	if w.hang {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return w.response, w.err
}

// asks runs a guest that makes a request.
func asks(t *testing.T, m *engine.Module, in engine.Input, times byte, head, header, body string) hosttest.Answer {
	t.Helper()
	in.Payload = []byte(hosttest.Asking(times, head, header, body))
	r := m.Run(&engine.Call{Input: in})
	a, ok := hosttest.Answered(r.Output)
	if !ok || r.End.Cause != abi.Returned {
		t.Fatalf("Run() = %+v, want a return with an answer", r)
	}
	return a
}

func TestHTTP(t *testing.T) {
	long := strings.Repeat("body ", 1000)
	w := &web{response: &egress.Response{Status: 200, Body: []byte(long), Header: http.Header{
		"X-One": {"1"}, "X-List": {"a", "b"}, "Set-Cookie": {"a=1, 2", "b=3"}, "X-Empty": {""}, "X-Long": {strings.Repeat("v", 2000)}}}}
	m := load(t, newEngine(t, engine.Options{}), wat(t, "http"), engine.Config{HTTP: w})
	for _, tt := range []struct {
		name, value string
		size        int32
	}{
		{"X-One", "1", 1}, {"x-one", "1", 1}, {"X-LIST", "a, b", 4}, {"set-cookie", "a=1, 2\nb=3", 10},
		{"X-Empty", "", 0}, {"X-None", "", abi.ErrAbsent}, {"a b", "", abi.ErrAbsent},
	} {
		a := asks(t, m, engine.Input{}, 1, "POST https://a.example/p?q\nA: 1\r\nB:2\n\nA:  3 ", tt.name, "sent")
		if want := (hosttest.Answer{Status: 200, HeaderSize: tt.size, Size: 5000, Header: tt.value, Body: long}); a != want {
			t.Errorf("header %q: the guest has got %.60v, want %.60v", tt.name, a, want)
		}
	}
	want := egress.Request{Method: "POST", URL: "https://a.example/p?q", Header: http.Header{"A": {"1", "3"}, "B": {"2"}}, Body: []byte("sent")}
	if !reflect.DeepEqual(w.asked[0], want) {
		t.Errorf("asked %+v", w.asked[0])
	}
	// Without a name, the guest gets all headers.
	if a := asks(t, m, engine.Input{}, 1, "GET https://a.example/", "", ""); a.HeaderSize != 2083 ||
		!strings.HasPrefix(a.Header, "Set-Cookie: a=1, 2\nSet-Cookie: b=3\nX-Empty: \nX-List: a\nX-List: b\nX-Long: vvv") {
		t.Errorf("the guest has got %d bytes of headers, %.200q; want all of them, sorted", a.HeaderSize, a.Header)
	}
	// If a header is longer than the guest's buffer, the guest gets the full size and the part that fits.
	if a := asks(t, m, engine.Input{}, 1, "GET https://a.example/", "X-Long", ""); a.HeaderSize != 2000 || !strings.HasPrefix(a.Header, strings.Repeat("v", 1024)) {
		t.Errorf("%d, %d bytes", a.HeaderSize, len(a.Header))
	}
}

// Servers write Retry-After in many forms. Guests read whole seconds from now, or nothing.
func TestHTTPRetryAfter(t *testing.T) {
	const served = "Wed, 28 Feb 2024 23:59:00 GMT"
	w := &web{}
	m := load(t, newEngine(t, engine.Options{}), wat(t, "http"), engine.Config{HTTP: w})
	in := func(d time.Duration) string { return time.Now().Add(d).UTC().Format(http.TimeFormat) }
	for _, tt := range []struct {
		value, date      string
		minimum, maximum int
	}{
		{"120", "", 120, 120},
		{"5.7", "", 6, 6},
		{"0", "", 0, 0},
		{" 7 ", "", 7, 7},
		{"9999999999", "", 86400, 86400},
		{"99999999999999999999999999999999", "", 86400, 86400},
		{strconv.FormatInt(time.Now().Add(time.Hour).Unix(), 10), "", 3000, 3600},
		{strconv.FormatInt(time.Now().Add(time.Hour).UnixMilli(), 10), "", 3000, 3601},
		{strconv.FormatInt(time.Now().Add(time.Hour).UnixNano(), 10), "", 3000, 3601},
		{"Thu, 29 Feb 2024 00:00:30 GMT", served, 90, 90},
		{"Thu, 29 Feb 2024 00:00:30 +0000", served, 90, 90},
		{"29 Feb 2024 01:00:30 +0100", served, 90, 90},
		{"Thursday, 29-Feb-24 00:00:30 GMT", served, 90, 90},
		{"Thu Feb 29 00:00:30 2024", served, 90, 90},
		{"2024-02-29T00:00:30Z", served, 90, 90},
		{"Wed, 28 Feb 2024 00:00:30 GMT", served, 0, 0},
		{"Fri, 31 Dec 9999 23:59:59 GMT", served, 86400, 86400},
		{in(time.Hour), "", 3000, 3600},
		{in(time.Hour), "yesterday", 3000, 3600},
	} {
		w.response = &egress.Response{Status: 503, Header: http.Header{"Retry-After": {tt.value}}}
		if tt.date != "" {
			w.response.Header.Set("Date", tt.date)
		}
		got := asks(t, m, engine.Input{}, 1, "GET https://a.example/", "Retry-After", "").Header
		if n, err := strconv.Atoi(got); err != nil || n < tt.minimum || n > tt.maximum {
			t.Errorf("%q with Date %q: %q, want %d to %d", tt.value, tt.date, got, tt.minimum, tt.maximum)
		}
	}
	for _, junk := range []string{"", "-5", "soon", "1e3", "0x10", "1.2.3", ".", "Thu, 32 Feb 2024 00:00:30 GMT", "NaN"} {
		w.response = &egress.Response{Status: 503, Header: http.Header{"Retry-After": {junk}}}
		if a := asks(t, m, engine.Input{}, 1, "GET https://a.example/", "Retry-After", ""); a.Header != "" {
			t.Errorf("for Retry-After: %q the guest has got %q, want nothing", junk, a.Header)
		}
	}
}

// The guest gets a number for an error, and the log has the details.
func TestHTTPErrors(t *testing.T) {
	var log bytes.Buffer
	e := newEngine(t, engine.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	w := &web{}
	m := load(t, e, wat(t, "http"), engine.Config{HTTP: w})
	for _, tt := range []struct {
		err  error
		want int32
	}{
		{fmt.Errorf("%w: a.example is not in http.allow", egress.ErrNotGranted), abi.ErrNotGranted},
		{fmt.Errorf("%w: over", egress.ErrTooLarge), abi.ErrTooLarge},
		{fmt.Errorf("%w: refused", egress.ErrUnavailable), abi.ErrUnavailable},
		{errors.New("something else"), abi.ErrUnavailable},
		{fmt.Errorf("%w: no URL", egress.ErrMalformed), abi.ErrMalformed},
		{fmt.Errorf("%w: slow", egress.ErrTimedOut), abi.ErrTimedOut},
	} {
		log.Reset()
		w.err = tt.err
		a := asks(t, m, engine.Input{ID: "id-1"}, 3, "GET https://a.example/path?token=secret", "X", "")
		if a != (hosttest.Answer{Status: tt.want, HeaderSize: abi.ErrAbsent}) {
			t.Errorf("after %v the guest has got %+v, want only the status %d", tt.err, a, tt.want)
		}
		line := log.String()
		if strings.Count(line, "\n") != 1 || !strings.Contains(line, "level=WARN") || !strings.Contains(line, "host=a.example") ||
			!strings.Contains(line, "id=id-1") || !strings.Contains(line, tt.err.Error()) || strings.Contains(line, "secret") {
			t.Errorf("%v: logged %s", tt.err, line)
		}
	}
}

func TestHTTPHeads(t *testing.T) {
	w := &web{response: &egress.Response{Status: 204}}
	m := load(t, newEngine(t, engine.Options{}), wat(t, "http"), engine.Config{HTTP: w})
	for _, head := range []string{"", "GET", " https://a.example", "GET\nhttps://a.example", "GET https://a.example\nno colon",
		strings.Repeat("M", 33) + " https://a.example"} {
		if a := asks(t, m, engine.Input{}, 1, head, "", ""); a.Status != abi.ErrMalformed {
			t.Errorf("the head %.40q has the status %d, want ErrMalformed", head, a.Status)
		}
	}
	if len(w.asked) > 0 {
		t.Errorf("asked %+v", w.asked)
	}
}

func TestHTTPNotGranted(t *testing.T) {
	var log bytes.Buffer
	e := newEngine(t, engine.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	m := load(t, e, wat(t, "http"), engine.Config{})
	want := hosttest.Answer{Status: abi.ErrNotGranted, HeaderSize: abi.ErrNotGranted, Size: abi.ErrNotGranted}
	if a := asks(t, m, engine.Input{}, 2, "GET https://a.example/", "X", ""); a != want {
		t.Errorf("the guest has got %+v, want %+v", a, want)
	}
	if n := strings.Count(log.String(), "has no http.allow"); n != 1 {
		t.Errorf("logged %s", log.String())
	}
}

// The body of a refused request is not copied, because a guest without HTTP could fill the host's memory that
// way.
func TestHTTPRefusedWithoutACopy(t *testing.T) {
	client := egress.New(egress.Options{MaxRequest: 1 << 10})
	defer client.Close()
	for name, c := range map[string]engine.Config{"not granted": {}, "over the limit": {HTTP: client, HTTPCalls: 1000}} {
		m := load(t, newEngine(t, engine.Options{Logger: slog.New(slog.DiscardHandler)}), wat(t, "http"), c)
		in := engine.Input{Payload: []byte(hosttest.Asking(200, "POST https://a.example/", "", strings.Repeat("x", 400<<10)))}
		m.Run(&engine.Call{Input: in}) // makes the instance
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		r := m.Run(&engine.Call{Input: in})
		runtime.ReadMemStats(&after)
		if a, _ := hosttest.Answered(r.Output); a.Status != abi.ErrNotGranted && a.Status != abi.ErrTooLarge {
			t.Errorf("%s: Run() = %+v, want ErrNotGranted or ErrTooLarge", name, r)
		}
		if n := after.TotalAlloc - before.TotalAlloc; n > 20<<20 {
			t.Errorf("%s: 200 refused requests of 400 KiB took %d MiB", name, n>>20)
		}
	}
}

func TestHTTPCalls(t *testing.T) {
	w := &web{response: &egress.Response{Status: 200}}
	m := load(t, newEngine(t, engine.Options{}), wat(t, "http"), engine.Config{HTTP: w, HTTPCalls: 3})
	for range 2 { // each run has its own limit
		if a := asks(t, m, engine.Input{}, 3, "GET https://a.example/", "", ""); a.Status != 200 {
			t.Errorf("the guest has got %+v, want the status 200", a)
		}
	}
	if a := asks(t, m, engine.Input{}, 4, "GET https://a.example/", "", ""); a.Status != abi.ErrTooLarge || len(w.asked) != 9 {
		t.Errorf("%+v after %d", a, len(w.asked))
	}
}

// A response is available until the next request, even one that fails, or the end of the run.
func TestHTTPLatest(t *testing.T) {
	w := &web{response: &egress.Response{Status: 200, Header: http.Header{"X": {"v"}}, Body: []byte("body")}}
	m := load(t, newEngine(t, engine.Options{}), wat(t, "http"), engine.Config{HTTP: w})
	var c engine.Call
	for _, head := range []string{"GET https://a.example/", "malformed"} {
		c.Reset(engine.Input{Payload: []byte(hosttest.Asking(1, head, "X", ""))})
		a, _ := hosttest.Answered(m.Run(&c).Output)
		if (a.Body == "body") != (a.Status == 200) || (a.HeaderSize == 1) != (a.Status == 200) {
			t.Errorf("%s: the guest has got %+v, want a body and a header exactly with the status 200", head, a)
		}
	}
}

func TestHTTPTrace(t *testing.T) {
	w := &web{response: &egress.Response{Status: 200}}
	m := load(t, newEngine(t, engine.Options{}), wat(t, "http"), engine.Config{HTTP: w})
	in := engine.Input{Headers: drivers.Header{"traceparent": {"00-host"}, "tracestate": {"s=1"}}}
	asks(t, m, in, 1, "GET https://a.example/", "", "")
	asks(t, m, in, 1, "GET https://a.example/\nTraceparent: 00-guest", "", "")
	asks(t, m, engine.Input{}, 1, "GET https://a.example/", "", "")
	for i, want := range []http.Header{{"Traceparent": {"00-host"}, "Tracestate": {"s=1"}}, {"Traceparent": {"00-guest"}}, {}} {
		if !reflect.DeepEqual(w.asked[i].Header, want) {
			t.Errorf("%d: sent %v, want %v", i, w.asked[i].Header, want)
		}
	}
}

// If a server does not answer, the guest waits until its deadline, or until the run is stopped.
func TestHTTPWaits(t *testing.T) {
	release := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }))
	defer server.Close()
	defer close(release)
	client := egress.New(egress.Options{Allow: allow(t, server.URL), Private: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	defer client.Close()
	payload := []byte(hosttest.Asking(1, "GET "+server.URL, "", ""))
	e := newEngine(t, engine.Options{})
	m := load(t, e, wat(t, "http"), engine.Config{HTTP: client, Timeout: 200 * time.Millisecond})
	if r := m.Run(&engine.Call{Input: engine.Input{Payload: payload}}); r.End.Cause != abi.Timeout || r.Duration > 5*time.Second {
		t.Errorf("Run() = %+v, want a timeout within 5 s", r)
	}
	m = load(t, e, wat(t, "http"), engine.Config{HTTP: client, Timeout: time.Hour})
	var call engine.Call
	for _, cause := range []abi.Cause{abi.LeaseLost, abi.Interrupted, abi.Cancelled} {
		call.Reset(engine.Input{Payload: payload})
		timer := time.AfterFunc(20*time.Millisecond, func() { call.Stop(cause) })
		if r := m.Run(&call); r.End.Cause != cause {
			t.Errorf("after Stop(%s), Run() = %+v, want that cause", cause, r)
		}
		timer.Stop()
	}
	healthy(t, e)
}

func allow(t testing.TB, text string) []egress.Target {
	t.Helper()
	target, err := egress.ParseTarget(text)
	if err != nil {
		t.Fatal(err)
	}
	return []egress.Target{target}
}

func TestHTTPDebugLine(t *testing.T) {
	var log bytes.Buffer
	e := newEngine(t, engine.Options{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	m := load(t, e, wat(t, "http"), engine.Config{Job: "j", HTTP: &web{response: &egress.Response{Status: 429}}})
	asks(t, m, engine.Input{ID: "id-1"}, 1, "GET https://user:pass@A.example:8443/path?token=secret\nAuthorization: secret", "", "")
	for _, want := range []string{"level=DEBUG msg=\"HTTP response\" job=j id=id-1 attempt=1 method=GET host=A.example:8443 status=429 duration="} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("no %q in %s", want, log.String())
		}
	}
	for _, hidden := range []string{"secret", "pass", "path"} {
		if strings.Contains(log.String(), hidden) {
			t.Errorf("%s in %s", hidden, log.String())
		}
	}
}

// BenchmarkHTTPSend compares http_send with net/http's own client, on the same server on loopback, 16 requests
// at a time. They take turns. It reports the ratio of the processor time, including the server's part. Other
// processes hardly change that ratio. A run makes one request, as most runs do, or many, so that the run itself
// costs little.
func BenchmarkHTTPSend(b *testing.B) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, 1024)) }))
	defer server.Close()
	client := egress.New(egress.Options{Allow: allow(b, server.URL), Private: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	defer client.Close()
	m := load(b, newEngine(b, engine.Options{}), wat(b, "http"), engine.Config{HTTP: client, Instances: engine.Reuse})
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = 16 // the default of 2 would open connections all the time
	plain := http.Client{Transport: transport}
	defer plain.CloseIdleConnections()
	body := strings.Repeat("x", 1024)
	theirs := func(n int) {
		for range n {
			if err := post(&plain, server.URL, body); err != nil {
				b.Error(err)
				return
			}
		}
	}
	for _, each := range []int{1, 50} {
		payload := []byte(hosttest.Asking(byte(each), "POST "+server.URL+"/\nContent-Type: text/plain", "Date", body))
		ours := func(n int) {
			var c engine.Call
			for range n / each {
				c.Reset(engine.Input{Payload: payload})
				if r := m.Run(&c); len(r.Output) != 12+len(http.TimeFormat)+1024 {
					b.Errorf("%+v", r)
					return
				}
			}
		}
		b.Run(fmt.Sprint(each, "-a-run"), func(b *testing.B) {
			inFlight(ours, 800) // opens the connections
			inFlight(theirs, 800)
			var took [2]time.Duration
			rounds := 0
			for b.Loop() {
				rounds++
				for i, f := range []func(int){ours, theirs} {
					before := hosttest.CPUTime()
					inFlight(f, 800)
					took[i] += hosttest.CPUTime() - before
				}
			}
			b.ReportMetric(float64(took[0])/float64(took[1]), "ratio")
			b.ReportMetric(float64(took[0].Nanoseconds())/float64(rounds*800), "cpu-ns/http_send")
			b.ReportMetric(float64(took[1].Nanoseconds())/float64(rounds*800), "cpu-ns/plain")
		})
	}
}

// inFlight makes n requests, 16 at a time.
func inFlight(f func(n int), n int) {
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() { f(n / 16) })
	}
	wg.Wait()
}

func post(c *http.Client, url, body string) error {
	res, err := c.Post(url, "text/plain", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer res.Body.Close()
	var got bytes.Buffer
	if _, err := got.ReadFrom(res.Body); err != nil || got.Len() != 1024 {
		return fmt.Errorf("%d bytes, %w", got.Len(), err)
	}
	return nil
}
