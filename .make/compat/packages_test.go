package compat_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// packageUsers are the handlers in testdata/packages, with the variables that name their packages. Each returns what it
// has seen, a fact on each line.
var packageUsers = map[string]string{
	"objects.mjs": "GUESTHAND_TEST_AWS_NPM",
	"web.mjs":     "GUESTHAND_TEST_HTTP_NPM",
	"rows.mjs":    "GUESTHAND_TEST_SQL_NPM",
	"cache.mjs":   "GUESTHAND_TEST_TCP_NPM",
	"web.py":      "GUESTHAND_TEST_HTTP_PIP",
	"rows.py":     "GUESTHAND_TEST_SQL_PIP",
}

const packageUserConfig = `
[databases.main]
url = %q
[handlers.user]
config = { URL = %q, REDIS = %q }
http = { allow = [%[2]q], allow_private = ["127.0.0.1"] }
tcp = { allow = [%[3]q], allow_private = ["127.0.0.1"] }
sql = "main"
`

// A handler with real packages sees the same on the tree, whether the release has built it or its author builds it again.
func TestHandlersWithPackages(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if strings.HasSuffix(r.URL.Path, "/missing") {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprintf(w, `{"asked":%q}`, r.Method+" "+r.RequestURI)
	}))
	defer server.Close()
	config := inMemory + slowMachine + fmt.Sprintf(packageUserConfig, pgtest.Shared(t).URL, server.URL, redistest.Start(t).Addr)
	seen := func(t *testing.T, v *version, module []byte) facts {
		h := v.start(t, newSite(t, config, map[string][]byte{"user": module}))
		defer h.stop(t)
		h.call(t, request{method: "POST", path: "/v1/queues/work/jobs/user", header: map[string]string{"Guesthand-Id": "1"}})
		r := h.ran(t, "1", 1)
		if r.Outcome != "success" || r.Result == "" {
			t.Fatalf("on the %s's host: %+v, want a success with a result", v.name, r)
		}
		f := facts{}
		for line := range strings.SplitSeq(r.Result, "\n") {
			f[line] = true
		}
		return f
	}
	// This test takes longest, so it uses two processors. With more at once, a host could take too long to compile Python.
	var running errgroup.Group
	running.SetLimit(2)
	for source, variable := range packageUsers {
		compare := func(t *testing.T) {
			packages := os.Getenv(variable)
			if packages == "" {
				t.Skipf("%s is not set: the packages need Node with npm, and Python with pip", variable)
			}
			built := released.buildWithPackages(t, source, packages)
			want := seen(t, released, built)
			expectBehaviour(t, "built by the release", want, seen(t, current, built))
			expectBehaviour(t, "built again", want, seen(t, current, current.buildWithPackages(t, source, packages)))
		}
		running.Go(func() error { t.Run(source, compare); return nil })
	}
	check(t, running.Wait())
}

func (v *version) buildWithPackages(t *testing.T, source, packages string) []byte {
	t.Helper()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, source), readFile(t, "testdata", "packages", source))
	if filepath.Ext(source) == ".py" {
		check(t, os.Symlink(packages, filepath.Join(dir, "packages")))
	} else {
		check(t, os.Symlink(filepath.Join(packages, "node_modules"), filepath.Join(dir, "node_modules")))
	}
	v.must(t, dir, "build", source, "--no-start", "-o", "module.wasm")
	return readFile(t, dir, "module.wasm")
}
