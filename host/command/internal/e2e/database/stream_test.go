package database_test

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// Rows and COPY stream through handlers that have less memory. GUESTHAND_TEST_ROWS=65536 makes each stream 1 GiB.
func TestDatabaseStreams(t *testing.T) {
	t.Parallel()
	rows := cmp.Or(os.Getenv("GUESTHAND_TEST_ROWS"), "4500")
	for name, language := range map[string]struct {
		ways    []string
		install func(*testing.T, *sitetest.Site)
	}{
		"go": {[]string{"dial"}, func(t *testing.T, s *sitetest.Site) {
			wasm := sitetest.BuildGoHandler(t, "go/streams")
			s.Put("pooler.wasm", wasm)
			s.Put("once.wasm", wasm)
		}},
		"javascript": {[]string{"pipe", "postgres"}, func(t *testing.T, s *sitetest.Site) {
			if err := os.Symlink(npmLibraries(t), filepath.Join(s.Dir, "node_modules")); err != nil {
				t.Fatal(err)
			}
			s.Write("streams.js", string(sitetest.Testdata(t, scriptsWithDatabase+"/streams.js")))
			s.BuildFor("streams.js", "pooler", "once")
		}},
		"python": {[]string{"pg8000", "leave"}, func(t *testing.T, s *sitetest.Site) {
			s.PythonHandlers("streams.py", pythonLibraries(t), "pooler", "once")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s, server := sitetest.NewDatabaseSite(t, "CREATE TABLE lines (line text CHECK (octet_length(line) = 16383))", `
[handlers.pooler]
sql = "main"
timeout = "5m"
record = { share = 1 }
[handlers.once]
sql = { database = "main", transaction = true }
timeout = "5m"
`)
			language.install(t, s)
			s.Start()
			for _, job := range []string{"pooler", "once"} {
				s.AwaitLoaded(job)
				for _, way := range append([]string{"rows", "out", "in"}, language.ways...) {
					began := time.Now()
					if got := s.SendAndWait(job, way+" "+rows); got != rows {
						t.Errorf("%s, %s: got %q, want %s rows", job, way, got, rows)
					}
					t.Logf("%s, %s: %s", job, way, time.Since(began).Round(time.Millisecond))
					stored := server.Query("WITH gone AS (DELETE FROM lines RETURNING 1) SELECT count(*) FROM gone")
					if (way == "in" || way == "pipe") && stored != rows {
						t.Errorf("%s, %s: the table has %s rows, want %s", job, way, stored, rows)
					}
				}
			}
		})
	}
}
