//go:build !wasip1

package guesthandtest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// noNetwork is the file that makes a project's tests refuse requests which would leave the machine.
const noNetwork = ".guesthand-no-network"

// HTTP answers a request of the SDK.
func (h *host) HTTP(ctx context.Context, head string, body []byte) (*guesthand.Response, error) {
	if h.m.HTTP == nil {
		return nil, guesthand.HostError(h.refuse(h.sample.lacksHTTP()))
	}
	first, lines := parse(head)
	method, url, _ := strings.Cut(first, " ")
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil || request.URL.Host == "" {
		return nil, guesthand.ErrMalformed
	}
	for name, values := range lines { // the SDK writes them as the handler does, in upper or lower case
		for _, value := range values {
			request.Header.Add(name, value)
		}
	}
	got, answer, err := h.serve(request)
	if err != nil {
		return nil, err
	}
	return &guesthand.Response{Status: got.StatusCode, Headers: got.Header, Body: answer}, nil
}

// serve passes a request to the mock.
func (h *host) serve(r *http.Request) (got *http.Response, body []byte, err error) {
	defer become(inMock)()
	defer func() {
		switch p := recover().(type) {
		case nil:
		case noResponse:
			err = p.HostError
		default:
			if p != http.ErrAbortHandler {
				panic(p)
			}
			err = guesthand.ErrUnavailable
		}
	}()
	r.RequestURI = r.URL.RequestURI()
	answer := httptest.NewRecorder()
	h.m.HTTP.ServeHTTP(answer, r)
	got = answer.Result()
	wholeSeconds(got.Header)
	return got, answer.Body.Bytes(), r.Context().Err()
}

// noResponse is the panic by which a sample gives a request an error.
type noResponse struct{ guesthand.HostError }

// roundTrip answers a request of net/http. real would send it.
func (h *host) roundTrip(r *http.Request, real func(*http.Request) (*http.Response, error)) (*http.Response, error) {
	local, asker := isLoopback(r.URL.Hostname()), whoAsks()
	switch {
	case asker == inMockedHandler && h.m.HTTP == nil:
		err := fmt.Errorf("%w: the run that had the mock has ended; wait for the handler's goroutines", guesthand.ErrNotGranted)
		return nil, errors.Join(err, closeBody(r))
	case asker == inMock, local && (h.m.HTTP == nil || isOtherTest()):
		return real(r)
	case h.m.HTTP != nil:
		return h.mocked(r)
	}
	origin, remedy := r.URL.Scheme+"://"+r.URL.Host, cmp.Or(h.sample.lacksHTTP(), "set Message.HTTP to mock the request")
	if file := findAbove(noNetwork); file != "" {
		err := fmt.Errorf("%w: %s forbids a unit test's request to %s; %s", guesthand.ErrNotGranted, file, origin, remedy)
		return nil, errors.Join(err, closeBody(r))
	}
	if _, warned := h.warned.LoadOrStore(origin, true); !warned {
		fmt.Fprintf(os.Stderr, "guesthandtest: warning: the handler sends a real request to %s; %s\n", origin, remedy)
	}
	return real(r)
}

func (h *host) mocked(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(cmp.Or[io.Reader](r.Body, http.NoBody))
	if err := errors.Join(err, closeBody(r)); err != nil {
		return nil, fmt.Errorf("read the request's body: %w", err)
	}
	served := r.Clone(r.Context())
	served.Body, served.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	served.Method, served.Host, served.URL.User = cmp.Or(r.Method, http.MethodGet), cmp.Or(r.Host, r.URL.Host), nil
	got, answer, err := h.serve(served)
	if err != nil {
		return nil, err
	}
	if got.Request = r; r.Method != http.MethodHead {
		got.ContentLength = int64(len(answer))
	}
	return got, nil
}

// isOtherTest reports whether the caller is a test that runs meanwhile, with a server of its own. Any other goroutine may work for
// the handler, as a timer or a pool does.
func isOtherTest() bool {
	stack := debug.Stack() // it always has the outermost calls
	return whoAsks() != inMockedHandler && bytes.Contains(stack, []byte("\ntesting.tRunner(")) && !bytes.Contains(stack, []byte(".(*host).run("))
}

func closeBody(r *http.Request) error {
	if r.Body == nil {
		return nil
	}
	return r.Body.Close()
}

func isLoopback(name string) bool {
	name = strings.ToLower(strings.TrimSuffix(name, "."))
	address, err := netip.ParseAddr(name)
	return name == "localhost" || strings.HasSuffix(name, ".localhost") || err == nil && (address.IsLoopback() || address.IsUnspecified())
}

// findAbove returns the path of a file in the working directory or above it, or "".
func findAbove(name string) string {
	dir, _ := os.Getwd() // without it, the search still covers "."
	for ; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return filepath.Join(dir, name)
		}
		if dir == filepath.Dir(dir) {
			return ""
		}
	}
}

// wholeSeconds rewrites Retry-After like a host, which gives handlers whole seconds.
func wholeSeconds(h http.Header) {
	value := h.Get("Retry-After")
	seconds, err := strconv.ParseFloat(value, 64)
	if until, e := http.ParseTime(value); e == nil {
		now, e := http.ParseTime(h.Get("Date"))
		if e != nil {
			now = time.Now()
		}
		seconds, err = max(0, until.Sub(now).Seconds()), nil
	}
	h.Del("Retry-After")
	if err == nil && seconds >= 0 {
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(seconds))))
	}
}
