package random_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// anyService gives an answer that every client accepts, and looks for ids that come in more than one message.
type anyService struct {
	*httptest.Server

	mu      sync.Mutex
	current []string        // the headers and bodies of the message that runs
	seen    map[string]bool // the ids of earlier messages
}

var (
	// A UUID, a trace id, a span id or an ObjectId.
	anyID = regexp.MustCompile(`\b([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32}|[0-9a-f]{24}|[0-9a-f]{16})\b`)
	// What names the process or its code, so all messages have it.
	ofProcess = regexp.MustCompile(`sentry-release=\w+`)
)

func newAnyService(t *testing.T) *anyService {
	s := &anyService{seen: map[string]bool{}}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

func (s *anyService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err == nil && r.Header.Get("Content-Encoding") == "gzip" {
		var plain *gzip.Reader
		if plain, err = gzip.NewReader(bytes.NewReader(body)); err == nil {
			body, err = io.ReadAll(plain)
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s.mu.Lock()
	s.current = append(s.current, string(body))
	for name, values := range r.Header {
		s.current = append(s.current, fmt.Sprint(name, ": ", values))
	}
	s.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Elastic-Product", "Elasticsearch")
	switch {
	case strings.Contains(r.URL.Path, "/created/"): // Azure
		w.WriteHeader(http.StatusCreated)
	case strings.HasSuffix(r.URL.Path, "/list"): // Supabase
		fmt.Fprint(w, "[]")
	case r.Method != http.MethodPut:
		fmt.Fprint(w, `{"id": "x", "object": "customer", "results": {}, "ok": true, "status": 1, "err": 0, "result": {}}`)
	}
}

// endMessage fails the test if the requests or the results of a message have an id that an earlier message had. It returns the
// requests.
func (s *anyService) endMessage(t *testing.T, results ...string) string {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	var ids []string
	for _, text := range append(s.current, results...) {
		for _, id := range anyID.FindAllString(ofProcess.ReplaceAllString(text, ""), -1) {
			if s.seen[id] && strings.ContainsAny(id, "abcdef") {
				t.Errorf("%s has come before: %.2000s", id, text)
			}
			ids = append(ids, id)
		}
	}
	for _, id := range ids {
		s.seen[id] = true
	}
	requests := strings.Join(s.current, "\n")
	s.current = nil
	return requests
}
