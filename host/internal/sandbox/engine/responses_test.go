package engine_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	sdk "github.com/guesthand/guesthand/abi/guest"
	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guesthandtest"
	"github.com/guesthand/guesthand/abi/guest/go/guesthttp"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// The host formats all headers even if the guest asks only for their size.
func TestHeaderLoopTimesOut(t *testing.T) {
	header := http.Header{}
	for i := range 20000 {
		header.Set(fmt.Sprint("X-", i), "v")
	}
	w := &web{response: &egress.Response{Status: 200, Header: header}}
	m := started(t, newEngine(t, engine.Options{}), wat(t, "headerloop"), engine.Config{HTTP: w, Timeout: 100 * time.Millisecond})
	start := hosttest.CPUTime()
	r := run(m, "")
	if used := hosttest.CPUTime() - start; r.End.Cause != abi.Timeout || used > 2*time.Second {
		t.Errorf("%+v after %s of processor time", r.End, used)
	}
}

// urlEcho answers with the URL, in the body and in headers.
type urlEcho struct{}

func (urlEcho) Do(_ context.Context, r egress.Request) (*egress.Response, error) {
	header := http.Header{"X-List": {r.URL, "x: y"}, "Set-Cookie": {r.URL, "cut off"}}
	return &egress.Response{Status: 200, Header: header, Body: []byte("<" + r.URL + ">")}, nil
}

// The host keeps only the latest response. An SDK must not return it in place of an earlier one.
func TestEarlierResponse(t *testing.T) {
	e := newEngine(t, engine.Options{})
	for _, name := range []string{"rust", "rust-command", "rust-nostd", "zig", "assemblyscript"} {
		r := run(started(t, e, guest{name: name}.module(t), engine.Config{HTTP: urlEcho{}}), "earlier\na\nb")
		ok := strings.Contains(r.End.Text, "read a response before the next fetch or wait")
		if name == "rust" || name == "rust-command" {
			ok = string(r.Output) == "a, x: ya\ncut<a>"+"b, x: yb\ncut<b>"+"a, x: ya\ncut<a>"
		}
		if !ok {
			t.Errorf("%s: result %q, error %q", name, r.Output, r.End.Text)
		}
	}
}

// In AssemblyScript, a request that was never sent has a response too.
func TestRefusedRequestHasNoBody(t *testing.T) {
	wasm := guest{name: "assemblyscript"}.module(t)
	m := started(t, cachingEngine(t, engine.Options{}), wasm, engine.Config{HTTP: urlEcho{}, HTTPCalls: 1})
	if r := run(m, "earlier\na\nb"); r.End.Word() != "success" || len(r.Output) > 0 {
		t.Errorf("result %q, error %q", r.Output, r.End.Text)
	}
}

func TestRustDropsRequests(t *testing.T) {
	e := newEngine(t, engine.Options{})
	for _, name := range []string{"rust", "rust-nostd"} {
		m := started(t, e, guest{name: name}.module(t), engine.Config{HTTP: urlEcho{}, HTTPCalls: 20, Instances: engine.Reuse})
		for range 2 {
			if r := run(m, "drop\na"); r.End.Word() != "success" {
				t.Errorf("%s: Run() has failed with %q, want success", name, r.End.Text)
			}
		}
	}
}

func TestGoTransport(t *testing.T) {
	for length, want := range map[string]int64{"1234": 1234, "0": 0, "": -1, "-5": -1} {
		r := guesthandtest.Run(func(*guesthand.Message) error {
			request, _ := http.NewRequest(http.MethodHead, "https://a.example/", nil)
			request.Header = http.Header{"Cookie": {"a=1", "b=2"}, "Accept": {"a", "b"}}
			response, err := guesthttp.Transport{}.RoundTrip(request)
			if err == nil && response.ContentLength != want {
				t.Errorf("Content-Length %q became %d", length, response.ContentLength)
			}
			return err
		}, guesthandtest.Message{HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Cookie") != "a=1; b=2" || r.Header.Get("Accept") != "a, b" {
				t.Errorf("the request has the headers %v", r.Header)
			}
			if length != "" {
				w.Header().Set("Content-Length", length)
			}
		})})
		if r.Error != "" {
			t.Error(r.Error)
		}
	}
}

// A signal does not keep the responses of finished requests in memory.
func TestScriptSignalFreesResponses(t *testing.T) {
	w := &web{response: &egress.Response{Status: 200, Body: make([]byte, 1<<20)}}
	script := `export default async function (message) {
  const { signal } = new AbortController();
  for (let i = 0; i < 80; i++) await fetch("https://a.example/", { signal: eval(message.text) });
}`
	cfg := engine.Config{HTTP: w, HTTPCalls: 80, Timeout: time.Minute}
	m := started(t, cachingEngine(t, engine.Options{}), sdk.JavaScript("h.js", []byte(script)), cfg)
	for _, signal := range []string{"null", "signal", "AbortSignal.timeout(60000)"} {
		if r := run(m, signal); r.End.Word() != "success" {
			t.Errorf("%s: Run() has failed with %q, want success", signal, r.End.Text)
		}
	}
}
