package compat_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// askedToFail is the error of the probe when a test wants it to fail.
const askedToFail = "permanent: asked to fail"

// report returns the result of the probe for a message that has brought these counts and this state along.
func report(do string, failures, delays int, state string) string {
	return fmt.Sprintf(`{"failures":%d,"delays":%d,"state":%q,"payload":"0 255 10","do":%q}`, failures, delays, state, do)
}

// resumed returns the result of a durable run of the probe that has repeated nothing. woken is what ended its wait.
func resumed(woken string) string { return "true,request 1," + woken + ",request 2,true" }

// storedValues is the result of "get" after "put".
const storedValues = "paid,soon,false"

// witness is the server that the probe calls. It counts the requests for each path, and does not answer /hang at first.
type witness struct {
	url  string
	open atomic.Bool // /hang is answered too

	mu     sync.Mutex
	counts map[string]int
}

func newWitness(t *testing.T) *witness {
	w := &witness{counts: map[string]int{}}
	server := httptest.NewServer(w)
	t.Cleanup(server.Close)
	w.url = server.URL
	return w
}

func (w *witness) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	// The server notices a closed connection only after it has read the body.
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		return
	}
	name := strings.TrimPrefix(r.URL.Path, "/")
	w.mu.Lock()
	w.counts[name]++
	n := w.counts[name]
	w.mu.Unlock()
	if name == "hang" && !w.open.Load() {
		<-r.Context().Done()
		return
	}
	fmt.Fprintf(out, "request %d", n)
}

// requests returns how many requests the witness has had for a path, which is usually the id of a message.
func (w *witness) requests(name string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.counts[name]
}

// awaitHang waits until a host runs a message that hangs.
func (w *witness) awaitHang(t *testing.T, h *host) {
	t.Helper()
	h.eventually(t, func() error { return equal("a message hangs", w.requests("hang") > 0, true) })
}

// handler returns the section of a configuration that lets a job of the probe call the witness. More keys may follow.
func (w *witness) handler(job string) string {
	return fmt.Sprintf(`
[handlers.%s]
config = { witness = %[2]q }
http = { allow = [%[2]q], allow_private = ["127.0.0.1/32"] }
kv = {}
`, job, w.url)
}
