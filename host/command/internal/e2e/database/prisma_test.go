package database_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// Prisma gives Node's results, and a durable run with it writes once through a kill.
func TestDatabasePrisma(t *testing.T) {
	installed := sitetest.Provided(t, "GUESTHAND_TEST_WASM_NPM")
	t.Parallel()
	var requests atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 { // until the kill
			<-r.Context().Done()
		}
	}))
	t.Cleanup(web.Close)
	schema := string(sitetest.Testdata(t, "webassembly/schema.sql"))
	s, server := sitetest.NewDatabaseSite(t, schema, `
[queues.short]
broker = "b"
lease = "5s"
[limits]
start_timeout = "2m"
[handlers.pooler]
sql = "main"
[handlers.reuse]
sql = { database = "main", transaction = true }
instances = "reuse"
[handlers.durable]
sql = { database = "main", transaction = true }
durable = true
config = { server = "`+web.URL+`" }
`+sitetest.Allowing(web))
	err := errors.Join(os.CopyFS(s.Dir, os.DirFS("testdata/webassembly")),
		os.Symlink(filepath.Join(installed, "node_modules"), filepath.Join(s.Dir, "node_modules")))
	if err != nil {
		t.Fatal(err)
	}
	node := exec.Command("sh", "-c", "sh generate.sh >/dev/null && node in-node.mjs prisma.mjs all")
	node.Dir, node.Stderr = s.Dir, os.Stderr
	node.Env = append(os.Environ(), "PRISMA_URL="+server.URL)
	want, err := node.Output()
	if err != nil {
		t.Fatal(err)
	}
	jobs := []string{"pooler", "reuse"}
	s.BuildFor("prisma.mjs", append(jobs, "durable")...)
	if shown := s.Must("inspect", s.Plugin("pooler.wasm")); !strings.Contains(shown, "wasm       generated/query_compiler") {
		t.Errorf("inspect does not show Prisma's module:\n%s", shown)
	}
	host := s.Start()
	for _, job := range jobs {
		server.Exec(schema)
		s.AwaitLoaded(job)
		if got := s.SendAndWait(job, "all"); got != string(want) {
			t.Errorf("%s:\n got %s\nwant %s", job, got, want)
		}
	}

	server.Exec(schema)
	s.AwaitLoaded("durable")
	s.SendTo("short", "durable", "durable")
	hosttest.Eventually(t, time.Minute, "the request arrives", func() bool { return requests.Load() == 1 })
	if warned := host.Find(1, "must start an instance"); len(warned) > 0 {
		t.Errorf("the host warns: %q", warned)
	}
	host.Kill()
	s.Start()
	hosttest.Eventually(t, 3*time.Minute, "the message ends", func() bool { return s.Drained("short") })
	if got := server.Query(`SELECT id, title FROM "Post" WHERE title LIKE 'durable%' ORDER BY id`); got != "16|durable\n17|durable after 16" {
		t.Errorf("the posts are %q, want each once; dead letters: %+v", got, s.Dead("short"))
	}
}
