package capabilities_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// ordinary is a host with the handler of testdata/ordinary in one language.
type ordinary struct {
	*sitetest.Site
	source, port string
}

// Compiling takes most of the time, so one host serves all that a language's own library reaches.
func TestOrdinaryLibrary(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, "asked for "+r.Host)
	}))
	defer server.Close()
	port := strings.TrimPrefix(server.URL, "http://127.0.0.1:")
	config := sitetest.TCPQueue + fmt.Sprintf(lookupHandlers, port) + folderHandlers
	for _, source := range []string{"handler.js", "handler.py", "main.go"} {
		t.Run(source, func(t *testing.T) {
			o := ordinary{sitetest.New(t, config), source, port}
			o.fillFolders()
			o.start(t, "web", "both", "socket", "fresh", "reuse", "worker")
			t.Run("lookups", o.lookups)
			t.Run("progress", o.progress)
			t.Run("folders", o.folders)
		})
	}
}

func (o ordinary) start(t *testing.T, jobs ...string) {
	if filepath.Ext(o.source) == ".go" {
		wasm := sitetest.BuildGuest(t, "ordinary")
		for _, job := range jobs {
			o.Put(job+".wasm", wasm)
		}
	} else {
		o.Write(o.source, string(sitetest.Testdata(t, "ordinary/"+o.source)))
		o.BuildFor(o.source, jobs...)
	}
	o.Start()
	for _, job := range jobs {
		o.AwaitLoaded(job)
	}
}

// expect compares the result or the error of a message with a regular expression.
func (o ordinary) expect(t *testing.T, job, payload, want string) {
	t.Helper()
	if got := strings.TrimSpace(o.SendAndWait(job, payload)); !regexp.MustCompile("(?s)" + want).MatchString(got) {
		t.Errorf("%s, %q: got %q, want %s", job, payload, got, want)
	}
}
