package database_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

const warmSchema = `CREATE TABLE sales (id text PRIMARY KEY);
	CREATE TABLE prices AS SELECT id, id * 100 AS cents, 'private-owner' AS owner FROM generate_series(1, 9) id`

// warmJobs have other settings than the author's job.
var warmJobs = []string{"pooler", "once"}

// warmSite stores samples in the module that build writes to author.wasm, and checks it on a host.
func warmSite(t *testing.T, build func(*sitetest.Site)) (*sitetest.Site, *sitetest.Process, *pgtest.Server) {
	var requests atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		w.Header().Set("Set-Cookie", "session=private-cookie")
		fmt.Fprintf(w, `{"token": "private-token", "echo": %q, "state": "public"}`, r.Header.Get("X-Key"))
	}))
	t.Cleanup(web.Close)
	var handlers strings.Builder
	for job, sql := range map[string]string{"author": "'main'", "pooler": "'main'", "once": "{ database = 'main', transaction = true }"} {
		fmt.Fprintf(&handlers, "[handlers.%s]\nsql = %s\nconfig = { URL = '%s/%[1]s' }\n", job, sql, web.URL)
		handlers.WriteString("secrets = { KEY = 'env:" + sitetest.DatabasePasswordVariable + "' }\nsecrets_at_start = true\n")
		handlers.WriteString("start_timeout = '2m'\ncompile_time = '20m'\n" + sitetest.Allowing(web))
	}
	s, server := sitetest.NewDatabaseSite(t, warmSchema, "pool = 1\n"+handlers.String())
	build(s)
	s.Shell(`mkdir payloads; echo '{"id": 1}' >payloads/a.json; echo '{"id": 2}' >payloads/b.json`)
	s.Says("test author.wasm --warm --redact owner", 0, "ms cold", "ms warm", "a warm image from 2 samples")
	wasm, err := os.ReadFile(filepath.Join(s.Dir, "author.wasm"))
	if err != nil || t.Failed() {
		t.Fatal("no warm module", err)
	}
	if text := storedSamples(t, wasm); !strings.Contains(text, "public") || strings.Contains(text, "private-") ||
		strings.Contains(text, sitetest.DatabasePassword) {
		t.Errorf("the module must have the answers without their private parts:\n%s", text)
	}
	for _, job := range warmJobs {
		s.Put(job+".wasm", wasm)
	}
	host := s.Start()
	for _, job := range warmJobs {
		s.AwaitLoaded(job)
		for _, id := range []string{"3", "1", "4"} {
			if got := s.SendAndWait(job, `{"id": `+id+`}`); got != id+"00" {
				t.Errorf("%s: price %s is %s", job, id, got)
			}
		}
	}
	host.WaitForCount("earlier runs:", 6)
	if warm, sales := host.Count("earlier runs: 8"), server.Query("SELECT count(*) FROM sales"); warm != 6 || sales != "6" || requests.Load() != 8 {
		t.Errorf("2 samples and 6 messages: %d ran warm, %s sales, %d requests\n%s", warm, sales, requests.Load(), host.All())
	}
	return s, host, server
}

// storedSamples returns the section with its bodies as text.
func storedSamples(t *testing.T, wasm []byte) string {
	_, sections, err := rewrite.Strip(wasm)
	if err != nil {
		t.Fatal(err)
	}
	text := string(sections["guesthand.samples"])
	for _, body := range regexp.MustCompile(`"Body":("[^"]*")`).FindAllStringSubmatch(text, -1) {
		text += string(sitetest.Lines[[]byte](t, body[1])[0])
	}
	return text
}

func TestWarmJavaScript(t *testing.T) {
	t.Parallel()
	s, _, _ := warmSite(t, func(s *sitetest.Site) {
		s.Write("price.js", string(sitetest.Testdata(t, "warm/price.js")))
		s.Shell(`ln -s "$LIBRARIES" node_modules; guesthand build price.js -o author.wasm`, "LIBRARIES="+npmLibraries(t))
	})
	s.Says("inspect author.wasm", 0, "ms warm; the module has a warm image from 2 samples")
	s.Write("payloads/c.json", `{"id": 3}`)
	s.Says("test author.wasm --warm --json", 0, `"samples":3`)
	s.Says("test author.wasm", 0, "earlier runs: 6", "a warm image from 3 samples")
	s.Says("build price.js -o author.wasm", 0, "a warm image from 3 samples")
	s.Shell("rm author.samples; guesthand build price.js -o author.wasm")
	s.Says("test author.wasm", 0, "earlier runs: 0", "ms cold", "ms warm; --warm stores")
}

// SQLAlchemy keeps the id of the type hstore, which differs between databases.
func TestWarmPython(t *testing.T) {
	t.Parallel()
	s, host, server := warmSite(t, func(s *sitetest.Site) {
		s.Write("price.py", string(sitetest.Testdata(t, "warm/price.py")))
		s.Shell("guesthand build price.py -o author.wasm", "PYTHONPATH="+pythonLibraries(t))
	})
	server.Exec("CREATE EXTENSION hstore")
	s.SendTo("q", "once", `{"id": 0}`) // fails, so the host asks at once
	wantCold(s, host, "once")
}

// A hook's settings are part of the image, and those of a message are not.
func TestWarmSessionSettings(t *testing.T) {
	t.Parallel()
	jobs := []string{"warm-pooler", "warm-once", "cold-pooler", "cold-once"}
	handlers := "pool = 1\n"
	for _, job := range append(jobs, "author") {
		handlers += fmt.Sprintf("[handlers.%s]\nstart_timeout = '5m'\nsql = { database = 'main', transaction = %t }\n",
			job, strings.HasSuffix(job, "once"))
	}
	s, server := sitetest.NewDatabaseSite(t, "SELECT", handlers)
	s.Write("settings.py", string(sitetest.Testdata(t, "warm/settings.py")))
	s.Shell("mkdir payloads; guesthand build settings.py -o author.wasm", "PYTHONPATH="+pythonLibraries(t))
	install := func(jobs []string) {
		wasm, err := os.ReadFile(filepath.Join(s.Dir, "author.wasm"))
		if err != nil || t.Failed() {
			t.Fatal("no module", err)
		}
		for _, job := range jobs {
			s.Put(job+".wasm", wasm)
		}
	}
	install(jobs[2:])
	s.Write("payloads/a.json", `{"hook": "commits", "tenant": "a", "steps": ["look", "SET statement_timeout = 0", "commit"]}`)
	for payload, want := range map[string]string{
		`{"hook": "commits", "steps": ["SELECT pg_advisory_lock(1)"]}`:                   "leaves a transaction, a lock",
		`{"hook": "commits", "tenant": "b", "remember": 1, "steps": ["look", "commit"]}`: "under other settings",
	} {
		s.Write("payloads/b.json", payload)
		s.Says("test author.wasm --warm", sitetest.ExitNotFine, want)
	}
	s.Write("payloads/b.json", `{"hook": "open", "tenant": "b", "steps": ["look", "rollback"]}`)
	s.Says("test author.wasm --warm", 0, "a warm image from 2 samples")
	install(jobs[:2])

	host := s.Start()
	const hooked = "7s hooked pg_monitor north +0900"
	plain := `0 "$user", public ` + server.Query("SELECT current_user") + " +0000"
	cases := []struct{ payload, want string }{
		{`{"hook": "commits", "steps": ["look", "rollback", "look"]}`, hooked + "; " + hooked},
		{`{"hook": "none", "steps": ["look"]}`, plain},
		{`{"hook": "open", "steps": ["look", "commit", "look"]}`, hooked + "; " + hooked},
		{`{"hook": "open", "steps": ["look", "rollback", "look"]}`, hooked + "; " + plain},
		{`{"hook": "commits", "tenant": "c", "steps": ["RESET search_path", "commit", "look"]}`, `7s "$user", public pg_monitor north c +0900`},
		{`{"hook": "none", "steps": ["look"]}`, plain},
	}
	for _, job := range jobs {
		s.AwaitLoaded(job)
		for _, c := range cases {
			if got := s.SendAndWait(job, c.payload); got != c.want {
				t.Errorf("%s: %s sees %q, want %q", job, c.payload, got, c.want)
			}
		}
	}
	host.WaitForCount("earlier runs:", len(jobs)*len(cases))
	if got, want := host.Count("earlier runs: 8"), 2*len(cases); got != want {
		t.Errorf("%d messages ran warm, want %d\n%s", got, want, host.All())
	}
}

// pgx keeps the columns of its statements, so a migration would fail every warm message.
func TestWarmGo(t *testing.T) {
	t.Parallel()
	s, host, server := warmSite(t, func(s *sitetest.Site) { s.Write("author.wasm", string(sitetest.BuildGoHandler(t, "go/warm"))) })
	server.Exec("ALTER TABLE prices ALTER cents TYPE bigint")
	s.SendTo("q", "pooler", `{"id": 1}`)
	wantCold(s, host, "pooler")
}

func wantCold(s *sitetest.Site, host *sitetest.Process, job string) {
	s.T.Helper()
	host.WaitFor("differently than the database of the samples")
	if got := s.SendAndWait(job, `{"id": 5}`); got != "500" {
		s.T.Errorf("after the migration, price 5 is %s", got)
	}
	host.WaitFor("earlier runs: 0")
}

// What lies outside the memory is not part of an image.
func TestWarmFilesAndSockets(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	address := server.Listener.Addr().String()
	s := sitetest.New(t, sitetest.Quiet+"[handlers.job]\nstart_timeout = '2m'\ntcp = { allow = ['"+address+"'], allow_private = ['127.0.0.1'] }\n")
	s.Write("job.py", `import socket, tempfile
kept = {}
def handle(message):
    what = message.json()["what"]
    if what == "kept-file":
        if not kept:
            kept["size"] = open("/tmp/font", "w").write("abc")
        return open("/tmp/font").read()
    kept["socket"] = s = socket.create_connection(("`+strings.Replace(address, ":", `", `, 1)+`))
    s.sendall(b"hello\r\n\r\n")
    with tempfile.TemporaryFile() as f:
        f.write(s.recv(100))
    if what != "open-socket":
        s.close()
`)
	s.Shell("mkdir payloads; guesthand build job.py -o job.wasm")
	for _, tt := range []struct {
		what   string
		status int
		want   string
	}{
		{"kept-file", sitetest.ExitNotFine, "FileNotFoundError"},
		{"open-socket", sitetest.ExitNotFine, "leaves a TCP connection open"},
		{"tidy", 0, "a warm image from 2 samples"},
	} {
		for n := range 2 {
			s.Write(fmt.Sprint("payloads/", n), fmt.Sprintf(`{"what": %q, "n": %d}`, tt.what, n))
		}
		s.Says("test job.wasm --warm", tt.status, tt.want)
	}
}
