package main

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Rows and COPY stream through handlers that have less memory. GUESTHAND_TEST_ROWS=65536 makes each stream 1 GiB.
func TestDatabaseStreams(t *testing.T) {
	t.Parallel()
	rows := cmp.Or(os.Getenv("GUESTHAND_TEST_ROWS"), "4500")
	for name, language := range map[string]struct {
		ways    []string
		install func(*testing.T, *site)
	}{
		"go": {[]string{"dial"}, func(t *testing.T, s *site) {
			wasm := buildGoHandler(t, "go/streams")
			s.put("pooler.wasm", wasm)
			s.put("once.wasm", wasm)
		}},
		"javascript": {[]string{"pipe", "postgres"}, func(t *testing.T, s *site) {
			if err := os.Symlink(npmLibraries(t), filepath.Join(s.dir, "node_modules")); err != nil {
				t.Fatal(err)
			}
			s.write("streams.js", string(testdata(t, scriptsWithDatabase+"/streams.js")))
			s.buildFor("streams.js", "pooler", "once")
		}},
		"python": {[]string{"pg8000", "leave"}, func(t *testing.T, s *site) {
			s.pythonHandlers("streams.py", pythonLibraries(t), "pooler", "once")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s, server := newDatabaseSite(t, "CREATE TABLE lines (line text CHECK (octet_length(line) = 16383))", `
[handlers.pooler]
sql = "main"
timeout = "5m"
record = { share = 1 }
[handlers.once]
sql = { database = "main", transaction = true }
timeout = "5m"
`)
			language.install(t, s)
			s.start()
			for _, job := range []string{"pooler", "once"} {
				s.awaitLoaded(job)
				for _, way := range append([]string{"rows", "out", "in"}, language.ways...) {
					began := time.Now()
					if got := s.sendAndWait(job, way+" "+rows); got != rows {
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
