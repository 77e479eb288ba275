package database_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

const scriptsWithDatabase = "database/javascript"

// newScriptSite returns a site with a database, and with the scripts that use it.
func newScriptSite(t *testing.T, handlers string) (*sitetest.Site, *pgtest.Server) {
	t.Helper()
	s, server := sitetest.NewDatabaseSite(t, string(sitetest.Testdata(t, scriptsWithDatabase+"/schema.sql")), handlers)
	if err := os.CopyFS(s.Dir, os.DirFS("testdata/database/javascript")); err != nil {
		t.Fatal(err)
	}
	return s, server
}

// npmLibraries returns the folder node_modules with the libraries for PostgreSQL.
func npmLibraries(t *testing.T) string {
	t.Helper()
	dir := sitetest.Provided(t, "GUESTHAND_TEST_SQL_NPM")
	return filepath.Join(dir, "node_modules")
}

// guesthand.sql and node:net work without a library.
func TestDatabaseScriptSDK(t *testing.T) {
	t.Parallel()
	s, server := newScriptSite(t, `
[handlers.values]
sql = { database = "main", transaction = true }
[handlers.turns]
sql = { database = "main", transaction = true }
[handlers.socket]
sql = "main"
instances = "reuse"
`)
	s.BuildFor("values.js", "values", "without")
	s.BuildFor("socket.js", "socket", "turns")
	if got := sitetest.Lines[sitetest.Inspection](t, s.Must("inspect", s.Plugin("socket.wasm"), "--json"))[0]; got.NoImage != "" {
		t.Errorf("a connected script has no image: %s", got.NoImage)
	}
	host := s.Start()
	for _, tc := range []struct{ job, payload, want string }{
		{"values", "all", "checked"},
		{"without", "all", "sql: not granted ("},
		{"turns", "turns", "checked"},
		{"socket", "all", "checked"},
		{"socket", "forget", "gave up"},
		{"socket", "all", "checked"}, // and does not send what was forgotten
		{"socket", "leave", ""},      // adds 1 to the id twice, and awaits neither
		{"socket", "other", "connect to other:5432: not granted ("},
	} {
		s.AwaitLoaded(tc.job)
		if got := s.SendAndWait(tc.job, tc.payload); !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%s, %s: got %q, want %q", tc.job, tc.payload, got, tc.want)
		}
	}
	if got := server.Query("SELECT id FROM products"); got != "9" {
		t.Errorf("the products are %q", got)
	}
	host.WaitFor("statements were not sent, because nothing awaited them: 1")
}

// scriptModes are the settings with which each library runs. URL stands for that of a web server.
var scriptModes = map[string]string{
	"pooler":     "sql = \"main\"\nrecord = { share = 1 }",
	"pooler-top": "sql = \"main\"\nconfig = { connect = \"top\" }",
	"once":       "sql = { database = \"main\", transaction = true }",
	"once-top":   "sql = { database = \"main\", transaction = true }\nconfig = { connect = \"top\" }\nrecord = { share = 1 }",
	"reuse":      "sql = { database = \"main\", transaction = true }\ninstances = \"reuse\"",
	"durable": `sql = { database = "main", transaction = true }
durable = true
http = { allow = ["URL"], allow_private = ["127.0.0.1"] }
config = { connect = "top", server = "URL" }`,
}

// Libraries from npm work unchanged. scenario.js has what they do.
func TestDatabaseScriptLibraries(t *testing.T) {
	modules := npmLibraries(t)
	web := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer web.Close()
	var handlers strings.Builder
	var jobs []string
	for job, settings := range scriptModes {
		fmt.Fprintf(&handlers, "[handlers.%s]\nstart_timeout = \"2m\"\n%s\n", job, strings.ReplaceAll(settings, "URL", web.URL))
		jobs = append(jobs, job)
	}
	for _, library := range []string{"sdk", "pg", "pg-pool", "postgres", "postgres3", "drizzle", "drizzle-postgres", "kysely",
		"knex", "pg-promise", "sequelize", "typeorm", "slonik"} {
		t.Run(library, func(t *testing.T) {
			s, server := newScriptSite(t, handlers.String())
			if err := os.Symlink(modules, filepath.Join(s.Dir, "node_modules")); err != nil {
				t.Fatal(err)
			}
			s.BuildFor(library+".js", jobs...)
			host := s.Start()
			for _, job := range jobs {
				s.AwaitLoaded(job)
				tryScenario(s, server, job, job+"1")
				tryScenario(s, server, job, job+"2")
			}
			if warned := host.Find(3, "nothing awaited has failed", "were not sent", "must start an instance"); len(warned) > 0 {
				t.Errorf("the host warns: %q", warned)
			}
			host.Stop()
			for _, job := range []string{"pooler", "once-top"} {
				if out, stderr, _ := s.Do("compare", s.Plugin(job+".wasm"), "--job", job); out != "0 of 2 messages differ\n" {
					t.Errorf("compare %s: %s%s", job, out, stderr)
				}
			}
		})
	}
}

// tryScenario sends a message, and checks its result and the rows that it leaves.
func tryScenario(s *sitetest.Site, server *pgtest.Server, job, id string) {
	s.T.Helper()
	if got := s.SendAndWait(job, id); got != "grüner 茶" {
		s.T.Errorf("%s: the result is %s", id, got)
		return
	}
	names := []string{"inner", "outer", "plain"}
	if job == "durable" {
		names = []string{"after", "before"}
	}
	var want []string
	for _, name := range names {
		want = append(want, id+" "+name+`|{"a": [1, "ü"], "b": null}|{"a b","c\"d",𝄞}|12345678901234567890.0123456789|t|t|\x005cff`)
	}
	got := server.Query(`SELECT ref, doc, tags, total, at = '2026-01-02 03:04:05.678Z', note IS NULL, data
		FROM orders WHERE ref LIKE '` + id + ` %' ORDER BY ref`)
	if got != strings.Join(want, "\n") {
		s.T.Errorf("%s: the rows are\n%s", id, got)
	}
}

// The commands in the example's README work, and its types are right.
func TestDatabaseScriptExample(t *testing.T) {
	modules := npmLibraries(t)
	s, server := sitetest.NewDatabaseSite(t, "SELECT", "")
	s.Must("new", "order", "--lang", "typescript", "--example", "database")
	if err := os.Symlink(modules, filepath.Join(s.Dir, "order", "node_modules")); err != nil {
		t.Fatal(err)
	}
	server.Exec(s.Shell("cat order/schema.sql"))
	s.Write("order/config.toml", strings.Replace(s.Shell("cat order/config.toml"), "postgres://app@localhost/app", server.URL, 1))
	out := s.Shell("cd order; guesthand migrate; ./build.sh; npm run check; guesthand test order.wasm; guesthand inspect order.wasm")
	if !strings.Contains(out, "ok    tea.json") || !strings.Contains(out, "ok    unknown.json") || strings.Contains(out, "must start an instance") {
		t.Errorf("the commands print\n%s", out)
	}
}
