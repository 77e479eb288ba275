package guest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guesthandtest"
)

// realServer answers "real", and counts its requests.
func realServer(t *testing.T) (*httptest.Server, *atomic.Int32) {
	seen := new(atomic.Int32)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		seen.Add(1)
		fmt.Fprint(w, "real")
	}))
	t.Cleanup(s.Close)
	return s, seen
}

func post(c *http.Client, to string, answer io.Writer) error {
	r, err := c.Post(to, "text/plain", strings.NewReader("charge"))
	if err != nil {
		return err
	}
	defer r.Body.Close()
	_, err = io.Copy(answer, r.Body)
	return err
}

func TestEveryTransportUsesTheMock(t *testing.T) {
	real, seen := realServer(t)
	proxy, _ := url.Parse(real.URL)
	mock := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/old" {
			http.Redirect(w, r, "/new", http.StatusTemporaryRedirect)
			return
		}
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s %s", r.Method, r.URL.Path, r.Header.Get("Content-Type"), body)
	})
	for name, client := range map[string]*http.Client{"default": http.DefaultClient, "own": {Transport: &http.Transport{}, Timeout: time.Minute},
		"clone": {Transport: http.DefaultTransport.(*http.Transport).Clone()}, "proxy": {Transport: &http.Transport{Proxy: http.ProxyURL(proxy)}}} {
		for _, origin := range []string{real.URL, "https://pay.invalid"} {
			got := guesthandtest.Run(func(m *guesthand.Message) error {
				done := make(chan error)
				time.AfterFunc(0, func() { done <- post(client, origin+"/old", m) })
				return <-done
			}, guesthandtest.Message{HTTP: mock})
			if got.Output != "POST /new text/plain charge" || seen.Load() != 0 {
				t.Errorf("%s to %s: %+v, and %d real requests", name, origin, got, seen.Load())
			}
		}
	}
}

func TestRequestsOfOthersStayReal(t *testing.T) {
	real, _ := realServer(t)
	to, _ := url.Parse(real.URL)
	ask, other := make(chan struct{}), make(chan error)
	var answers strings.Builder
	var parallel sync.WaitGroup
	defer parallel.Wait()
	parallel.Go(func() {
		t.Run("parallel", func(*testing.T) {
			<-ask
			other <- post(real.Client(), real.URL, &answers)
		})
	})
	handle := func(m *guesthand.Message) error { return post(http.DefaultClient, real.URL, m) }
	beside := guesthandtest.Run(func(*guesthand.Message) error { close(ask); return <-other }, guesthandtest.Message{HTTP: http.NotFoundHandler()})
	forwarded := guesthandtest.Run(handle, guesthandtest.Message{HTTP: httputil.NewSingleHostReverseProxy(to)})
	unmocked := guesthandtest.Run(handle, guesthandtest.Message{})
	after := post(http.DefaultClient, real.URL, &answers)
	if beside.Error != "" || forwarded.Output != "real" || unmocked.Output != "real" || after != nil || answers.String() != "realreal" {
		t.Errorf("beside a run: %+v; from a mock: %+v; without one: %+v; afterwards: %v; %q", beside, forwarded, unmocked, after, &answers)
	}
}

func TestRequestWithoutMock(t *testing.T) {
	real, seen := realServer(t)
	proxy, _ := url.Parse(real.URL)
	client := &http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(proxy)}}
	handle := func(m *guesthand.Message) error {
		return errors.Join(post(client, "http://pay.invalid/a?key=k", m), post(client, "http://pay.invalid/b", m))
	}
	project := t.TempDir()
	stderr, err := os.Create(filepath.Join(project, "stderr"))
	if err = errors.Join(err, os.Mkdir(filepath.Join(project, "inner"), 0o700)); err != nil {
		t.Fatal(err)
	}
	defer stderr.Close()
	defer func(before *os.File) { os.Stderr = before }(os.Stderr)
	os.Stderr = stderr
	t.Chdir(filepath.Join(project, "inner"))

	got := guesthandtest.Run(handle, guesthandtest.Message{})
	warning, _ := os.ReadFile(stderr.Name())
	if got.Output != "realreal" || strings.Count(string(warning), "real request to http://pay.invalid; set Message.HTTP") != 1 {
		t.Errorf("%+v, with the warning %q", got, warning)
	}
	if err := os.WriteFile(filepath.Join(project, ".guesthand-no-network"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	got = guesthandtest.Run(handle, guesthandtest.Message{})
	if !strings.Contains(got.Error, ".guesthand-no-network forbids a unit test's request to http://pay.invalid") || seen.Load() != 2 {
		t.Errorf("%+v, after %d real requests", got, seen.Load())
	}
	if got = guesthandtest.Run(func(m *guesthand.Message) error { return post(client, real.URL, m) }, guesthandtest.Message{}); got.Output != "real" {
		t.Errorf("loopback: %+v", got)
	}
}

func TestGoroutineOutlastsItsRun(t *testing.T) {
	real, seen := realServer(t)
	t.Chdir(t.TempDir())
	if err := os.WriteFile(".guesthand-no-network", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for to, mock := range map[string]http.Handler{real.URL: http.NotFoundHandler(), "http://pay.invalid": nil} {
		ended, late := make(chan struct{}), make(chan error)
		guesthandtest.Run(func(*guesthand.Message) error {
			go func() {
				<-ended
				late <- post(http.DefaultClient, to, io.Discard)
			}()
			return nil
		}, guesthandtest.Message{HTTP: mock})
		close(ended)
		if err := <-late; !errors.Is(err, guesthand.ErrNotGranted) || seen.Load() != 0 {
			t.Errorf("%s: %v, after %d real requests", to, err, seen.Load())
		}
	}
}

func TestSendTakesTheGrantsForm(t *testing.T) {
	for grant, want := range map[string]int{"mails": 2, "mails/a": 1} {
		if got := guesthandtest.Run(order, guesthandtest.Message{Payload: []byte("send"), Send: []string{grant}}); len(got.Sends) != want {
			t.Errorf("%s: %+v", grant, got)
		}
	}
}

func TestMockCanFail(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	for want, mock := range map[error]http.HandlerFunc{
		guesthand.ErrUnavailable: func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		context.Canceled:         func(http.ResponseWriter, *http.Request) { cancel() },
	} {
		var err error
		guesthandtest.Run(func(*guesthand.Message) error {
			r, _ := http.NewRequestWithContext(map[bool]context.Context{true: ctx, false: t.Context()}[want == context.Canceled], "", "http://pay.invalid", nil)
			_, err = http.DefaultClient.Do(r)
			return nil
		}, guesthandtest.Message{HTTP: mock})
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func report(m *guesthand.Message) error {
	ended, _ := m.EndedCohort()
	fmt.Fprintf(m, "%d of %d:", ended.Dead, ended.Total)
	for member, err := range guesthand.CohortMembers(m.Header("Asks")+ended.ID, m.Header("State")) {
		if err != nil {
			return err
		}
		fmt.Fprintf(m, " %d %s %s%s", member.Number, member.State, member.Result, member.Error)
	}
	return nil
}

func TestClosingJob(t *testing.T) {
	members := []guesthand.Member{{Result: []byte("7")}, {State: "dead", Error: "no row"}}
	for want, m := range map[string]guesthandtest.Message{
		"1 of 2: 0 succeeded 7 1 dead no row": {Members: members},
		"1 of 2: 1 dead no row":               {Members: members, Header: map[string][]string{"State": {"dead"}}},
		"malformed":                           {Members: members, Header: map[string][]string{"State": {"gone"}}},
		"closes or belongs to":                {Members: members, Header: map[string][]string{"Asks": {"another"}}},
		"0 of 9: 0 succeeded":                 {Members: members, Header: map[string][]string{"Guesthand-Cohort-End": {`{"id": "a", "total": 9}`}}},
		"set Message.Members":                 {Header: map[string][]string{"Guesthand-Cohort-End": {`{"id": "a"}`}}},
		"0 of 0: 5 waiting": {Header: map[string][]string{"Guesthand-Cohort-End": {`{"id": "a"}`}},
			Call: func(string, string, []byte) ([]byte, error) {
				return []byte(`{"items": [{"number": 5, "state": "waiting"}]}`), nil
			}},
	} {
		if got := guesthandtest.Run(report, m); !strings.Contains(got.Output+got.Error, want) {
			t.Errorf("want %q: %+v", want, got)
		}
	}
}

// order makes the calls that its payload names.
func order(m *guesthand.Message) (err error) {
	var value []byte
	switch string(m.Payload()) {
	case "http":
		return post(http.DefaultClient, "https://pay.invalid/orders/7", m)
	case "fetch":
		_, err = guesthand.Fetch(guesthand.Request{URL: "https://pay.invalid/"})
	case "kv":
		if value, err = guesthand.KVGet("seen/7"); err == nil {
			err = guesthand.KVPut("seen/7", []byte("yes"), 0)
		}
	case "signal":
		value, err = guesthand.Await("approval", time.Hour)
	case "send":
		err = errors.Join(guesthand.Send(guesthand.Outgoing{Queue: "mails", Job: "a", Payload: []byte(`{"n":1}`), Delay: time.Minute}),
			guesthand.Send(guesthand.Outgoing{Queue: "mails", Job: "b", Header: map[string]string{"x-to": "Ada"}}))
	case "who":
		value = fmt.Append(nil, m.ID(), m.Queue(), m.Job(), m.Subject(), m.Header("X"))
	case "panic":
		panic("boom")
	default:
		return report(m)
	}
	m.Write(value)
	return err
}

func TestSampleRunsNatively(t *testing.T) {
	long := strings.Repeat("v", 1000)
	for _, tc := range []struct{ payload, entry, mismatch string }{
		{"http", `"result": {"n": 1.0}, "http": [{"url": "/orders/7", "method": "post", "sent": "charge", "body": {"n": 1}}]`, ""},
		{"http", `"result": "ok", "http": [{"url": "/orders"}, {"url": "/orders/7", "body_base64": "b2s="}]`, "a request /orders"},
		{"http", `"http": [{"sent": "refund"}]`, "no request POST https://pay.invalid/orders/7 charge"},
		{"http", `"error": "timed out", "http": [{"error": "timed out"}]`, ""},
		{"http", `"result": [1], "http": [{"body": [2]}]`, "result `[1]`, not `[2]`"},
		{"fetch", `"error": "under \"http\""`, ""},
		{"kv", `"result": "` + long + `", "kv": [{"name": "kv_get", "body": "` + long + `"}, {"target": "seen", "sent": "yes"}]`, ""},
		{"kv", `"error": "absent"`, ""},
		{"signal", `"result": "` + long + `", "signal": [{"target": "approval", "body": "` + long + `"}]`, ""},
		{"send", `"send": [{"queue": "mails"}, {"job": "a", "sent": {"n": 1}, "delay": "60s"}]`, ""},
		{"send", `"send": [{"job": "a"}, {"headers": {"X-To": "Bob"}}]`, "no message mails/b "},
		{"send", `"send": [{}, {}, {"job": "c"}]`, "a message */c"},
		{"send", `"error": "too large", "send": [{"job": "b", "error": "too large"}]`, ""},
		{"who", `"id": "1", "queue": "q", "job": "j", "subject": "s", "headers": {"x": "h"}, "result": "1qjsh"`, ""},
		{"who", `"error": "x"`, `an error with "x"`},
		{"", `"members": [{"result": {"a": 1}, "queue": "q", "reason": "gone"}, {"number": 4, "result_base64": "b2s="}],
			"result": "0 of 2: 0 succeeded {\"a\": 1} 4 succeeded ok"`, ""},
		{"", `"members": [], "result": "0 of 0:"`, ""},
		{"", `"members": [{"too_large": true}], "error": "too large"`, ""},
		{"panic", ``, "outcome success, or another one in expected.json"},
		{"panic", `"outcome": "permanent"`, "outcome permanent"},
	} {
		got, err := runSample(t, tc.payload, "\ufeff{\r\n\"a\": {"+tc.entry+"}}")
		if err != nil || got.Mismatch != tc.mismatch || tc.payload == "panic" && !strings.Contains(got.Stack, "guest_test.order") {
			t.Errorf("%s with %.200s: want the mismatch %q, got %+v, %v", tc.payload, tc.entry, tc.mismatch, got, err)
		}
	}
	for entry, want := range map[string]string{`"tcp": []`: `"tcp"`, `"members": [{"state": "x"}]`: "waiting", `"kv": [{"error": "x"}]`: "not found",
		`"send": [{"delay": "soon"}]`: "soon", `"send": [{"name": "cohort_members"}]`: `"members"`} {
		if _, err := runSample(t, "", `{"a": {`+entry+`}}`); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want an error with %s, got %v", entry, want, err)
		}
	}
	if got, err := runSample(t, "who", "\xff\xfe"+strings.Join(strings.Split(`{"a": {"id": "7"}}`, ""), "\x00")+"\x00"); err != nil || got.Output != "7testtesttest" {
		t.Errorf("UTF-16: %+v, %v", got, err)
	}
}

func runSample(t *testing.T, payload, expected string) (guesthandtest.Result, error) {
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "a"), []byte(payload), 0o600),
		os.WriteFile(filepath.Join(dir, "expected.json"), []byte(expected), 0o600)); err != nil {
		t.Fatal(err)
	}
	return guesthandtest.RunSample(order, filepath.Join(dir, "a"), guesthandtest.Message{})
}
