package components_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// recorder is a server that notes each request, and lets a handler answer it.
type recorder struct {
	*httptest.Server
	// ignored are the headers that it does not note, as "Name" or as "Name: value".
	ignored []string

	mu       sync.Mutex
	requests []string
}

func newRecorder(t *testing.T, handler http.Handler, ignored ...string) *recorder {
	r := &recorder{ignored: ignored}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, err := io.ReadAll(request.Body)
		if err != nil {
			t.Errorf("read the body of %s %s: %v", request.Method, request.URL, err)
			return
		}
		r.note(request, body)
		request.Body = io.NopCloser(bytes.NewReader(body))
		handler.ServeHTTP(w, request)
	}))
	t.Cleanup(r.Close)
	return r
}

func (r *recorder) note(request *http.Request, body []byte) {
	line := request.Method + " " + request.RequestURI
	for _, name := range slices.Sorted(maps.Keys(request.Header)) {
		if !slices.Contains(r.ignored, name) && !slices.Contains(r.ignored, name+": "+request.Header.Get(name)) {
			line += fmt.Sprintf(" %s=%q", name, request.Header[name])
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests = append(r.requests, fmt.Sprintf("%s, %d bytes %.8x", line, len(body), sha256.Sum256(body)))
}

func (r *recorder) traces() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.requests, "\n")
}

// pattern is like the function of this name in the Rust programs.
func pattern(size int) []byte {
	content := make([]byte, size)
	for i := range content {
		content[i] = byte(i % 251)
	}
	return content
}

// webServer has the paths that the programs ask for.
func webServer() http.Handler {
	mux := http.NewServeMux()
	echo := func(w http.ResponseWriter, r *http.Request) {
		w.Header()["X-Note"] = r.Header["X-Note"]
		io.Copy(w, r.Body) // the program reports what is missing
	}
	mux.HandleFunc("/echo", echo)
	mux.Handle("/redirect", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "/pieces")
		w.WriteHeader(http.StatusFound)
	}))
	mux.HandleFunc("/pieces", func(w http.ResponseWriter, _ *http.Request) {
		for piece := range slices.Chunk(pattern(500_000), 7001) {
			w.Write(piece)
			w.(http.Flusher).Flush()
		}
	})
	mux.HandleFunc("/status/{code}", func(w http.ResponseWriter, r *http.Request) {
		code, _ := strconv.Atoi(r.PathValue("code")) // WriteHeader refuses 0
		w.WriteHeader(code)
		fmt.Fprint(w, "as asked")
	})
	mux.HandleFunc("/hang-up", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	mux.HandleFunc("/silence", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })

	// Requests meet in threes, so a program that makes one after the other hangs.
	var mu sync.Mutex
	waiting, complete := 0, make(chan struct{})
	mux.HandleFunc("/meet", func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		mine := complete
		if waiting++; waiting == 3 {
			close(complete)
			waiting, complete = 0, make(chan struct{})
		}
		mu.Unlock()
		select {
		case <-mine:
			echo(w, r)
		case <-r.Context().Done():
		}
	})
	return mux
}

func allowingTCP(addresses ...string) string {
	return fmt.Sprintf("tcp = { allow = ['%s'], allow_private = ['127.0.0.1'] }\n", strings.Join(addresses, "', '"))
}

// webOverSockets is the scene of a program that speaks HTTP itself. Every header must be the same.
func webOverSockets(t *testing.T) scene {
	server := newRecorder(t, webServer())
	return scene{server.URL, allowingTCP(server.Listener.Addr().String()), server.traces}
}

// clientHeaders are chosen by the client behind wasi:http, not by the program.
var clientHeaders = []string{"Content-Length", "Accept-Encoding: identity", "User-Agent: guesthand"}

// webOverWASI is the scene of a program that uses wasi:http.
func webOverWASI(t *testing.T) scene {
	server := newRecorder(t, webServer(), clientHeaders...)
	return scene{server.URL, sitetest.Allowing(server.Server), server.traces}
}
