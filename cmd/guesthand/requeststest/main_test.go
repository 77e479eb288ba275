// These tests give the HTTP clients of each language the same tasks, with a real server.
package requeststest_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/loopbacktest"
	"github.com/guesthand/guesthand/host/plugindir"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// task is a payload. Each begins with the request that it describes. Do says what follows:
//
//	ask:      return status, Content-Length and body
//	copy:     put the body to To, and return status and body
//	listen:   get To after each piece of the body, and return all pieces
//	leave:    close the body after one piece, and return what To says
//	evaluate: make no request, but run Body as code
type task struct {
	Client  string            `json:"client"`
	Do      string            `json:"do"`
	Method  string            `json:"method"`
	URL     string            `json:"url"`
	Headers map[string]string `json:"headers"`
	Body    string            `json:"body"`
	To      string            `json:"to"`
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// file is the same for each size, and never repeats itself.
func file(size int64) io.Reader { return io.LimitReader(rand.NewChaCha8([32]byte{}), size) }

// sum is the server's answer to an upload.
func sum(body io.Reader, stated int64) string {
	h := crc32.NewIEEE()
	n, err := io.Copy(h, body)
	return fmt.Sprint(n, stated, h.Sum32(), err)
}

var packed = func() []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	must(w.Write([]byte("plain")))
	must(0, w.Close())
	return b.Bytes()
}()

type server struct {
	url        string
	requests   atomic.Int64
	next, left chan struct{}
}

func newServer(t *testing.T) *server {
	s := &server{next: make(chan struct{}), left: make(chan struct{}, 1)}
	web := httptest.NewServer(s)
	t.Cleanup(web.Close)
	s.url = web.URL
	return s
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	name, number, _ := strings.Cut(r.URL.Path[1:], "/")
	n, _ := strconv.ParseInt(number, 10, 64)
	switch name {
	case "redirect":
		w.Header().Set("Location", "/echo")
		w.WriteHeader(int(n))
	case "status":
		w.WriteHeader(int(n))
	case "packed":
		w.Header().Set("Content-Encoding", "gzip")
		w.Write(packed)
	case "latin":
		w.Header().Set("Content-Type", `text/plain; Charset="ISO-8859-1"`)
		io.WriteString(w, "Z\xfcrich")
	case "file":
		w.Header().Set("Content-Length", number)
		io.Copy(w, file(n))
	case "chunks":
		io.Copy(w, file(n))
	case "broken":
		io.Copy(w, file(n))
		panic(http.ErrAbortHandler)
	case "sum":
		io.WriteString(w, sum(r.Body, r.ContentLength))
	case "events":
		s.events(w, r)
	case "next":
		select {
		case s.next <- struct{}{}:
		case <-r.Context().Done():
		}
	case "left":
		select {
		case <-s.left:
			io.WriteString(w, "left")
		case <-r.Context().Done():
		}
	default:
		fmt.Fprintf(w, "%s %s %s", r.Method, r.RequestURI, must(io.ReadAll(r.Body)))
	}
}

// events sends a letter only when the handler has reported the one before.
func (s *server) events(w http.ResponseWriter, r *http.Request) {
	for _, letter := range []string{"a", "b", "c"} {
		io.WriteString(w, letter)
		w.(http.Flusher).Flush()
		select {
		case <-s.next:
		case <-r.Context().Done():
			s.left <- struct{}{}
			return
		}
	}
}

func newEngine(t *testing.T) *engine.Engine {
	data := t.TempDir()
	hosttest.ShareCache(t, data)
	e := must(engine.New(engine.Options{CacheDir: filepath.Join(data, "cache"), Logger: slog.New(slog.DiscardHandler)}))
	t.Cleanup(func() { e.Close(context.Background()) })
	return e
}

// built runs a command, in whose arguments OUT stands for the file that it writes.
func built(t *testing.T, args ...string) (file string) {
	file = filepath.Join(t.TempDir(), "out.wasm")
	for i := range args {
		args[i] = strings.Replace(args[i], "OUT", file, 1)
	}
	if text, err := exec.Command("env", args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", args, err, text)
	}
	return file
}

func goModule(t *testing.T, dir string) []byte {
	return must(os.ReadFile(built(t, "GOOS=wasip1", "GOARCH=wasm",
		"go", "build", "-C", dir, "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-buildmode=c-shared", "-o", "OUT")))
}

// handler is a started module, and the client in it that gets the tasks.
type handler struct {
	*server
	module *engine.Module
	client string
}

// start starts a module with further lines of configuration.
func (s *server) start(t *testing.T, e *engine.Engine, wasm []byte, lines string) handler {
	c := config.Defaults()
	c.TrustSidecars = true
	h := must(c.Handler("j", must(config.ParseSidecar("j.toml", fmt.Appendf(nil, `timeout = "2m"
http.allow = [%q, "http://127.0.0.1:1"]
http.allow_private = ["127.0.0.1"]
%s`, s.url, lines), true))))
	cfg, closeClient := plugindir.WithHTTP(plugindir.EngineConfig(h), h, nil)
	t.Cleanup(closeClient)
	cfg.Origin, cfg.StartTimeout = engine.NewOrigin(), 5*time.Minute
	m := must(e.Load(t.Context(), wasm, cfg))
	must(0, m.Start(t.Context()))
	return handler{server: s, module: m}
}

func (h handler) input(k task) engine.Input {
	k.Client, k.Method, k.URL, k.To = h.client, cmp.Or(k.Method, "GET"), h.url+k.URL, h.url+k.To
	return engine.Input{Payload: must(json.Marshal(k))}
}

// expect compares a run's result, in which BASE stands for the server. After "!", want is a part of its error.
func (h handler) expect(t *testing.T, in engine.Input, want string) {
	t.Helper()
	in.Logger = slog.New(slog.DiscardHandler)
	r := h.module.Run(&engine.Call{Input: in})
	part, fails := strings.CutPrefix(want, "!")
	got := strings.ReplaceAll(string(r.Output), h.url, "BASE")
	if fails != (r.End.Word() != abi.Success.String()) || fails && !strings.Contains(r.End.Text, part) ||
		!fails && got != want {
		t.Errorf("%s\ngot %.200q, %s: %s\nwant %q", in.Payload, got, r.End.Word(), r.End.Text, want)
	}
}
