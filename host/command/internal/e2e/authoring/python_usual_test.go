package authoring_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// usual is testdata/python/usual, for PythonHandlers.
const usual = "../../python/usual/"

// wantResults sends each payload. After its result, a handler names each import and compilation that the message needed.
func wantResults(s *sitetest.Site, job string, byPayload map[string]string) {
	s.T.Helper()
	s.AwaitLoaded(job)
	for payload, want := range byPayload {
		if got := s.SendAndWait(job, payload); got != want {
			s.T.Errorf("%s of %s = %s, want %s", payload, job, got, want)
		}
	}
}

func TestPreparedPythonLibrary(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.TCPQueue+"[handlers.plain]\nstart_timeout = '5m'\n")
	s.PythonHandlers(usual+"plain.py", "", "plain")
	s.Start()
	wantResults(s, "plain", map[string]string{
		"library":    `(['Hi'], 'c', b'\x80', 2026, '1/2', 'Subject: Hi')`,
		"lifetimes":  "('abcde', None)",
		"own_import": "1 late",
	})
}

func TestPreparationsThatDoNotFit(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+"[handlers.full]\nstart_timeout = '5m'\n")
	s.Write("full.py", `import contextlib
table = []
with contextlib.suppress(MemoryError):
    while True: table.append(bytes(1 << 20))
del table[-2:]
def unused(): import asyncio, unittest, email.policy, urllib.request, xmlrpc.server
def handle(message): return "runs"`)
	s.Must("build", "full.py")
	if out, stderr, _ := s.Do("invoke", "full.wasm"); !strings.Contains(out, "runs") || !strings.Contains(stderr, "memory is nearly full") {
		t.Errorf("invoke says %s%s, want the result and a warning", out, stderr)
	}
}

func TestPreparedPythonPackages(t *testing.T) {
	t.Parallel()
	var folders []string
	for _, set := range []string{"USUAL", "SQL_PIP", "HTTP_PIP", "AWS_PIP"} {
		folders = append(folders, sitetest.Provided(t, "GUESTHAND_TEST_"+set))
	}
	var requests atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, requests.Add(1))
	}))
	t.Cleanup(web.Close)
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("only for messages"), 0o600); err != nil {
		t.Fatal(err)
	}
	var config string
	for job, hooks := range map[string]string{"plain": "", "hooked": "yes"} {
		config += fmt.Sprintf(`[handlers.%s]
sql = "main"
start_timeout = "5m"
memory = "128MiB"
config = { HOOKS = %q, URL = %q }
secrets = { AWS_ACCESS_KEY_ID = "file:%s", AWS_SECRET_ACCESS_KEY = "file:%[4]s" }
http = { allow = [%[3]q], allow_private = ["127.0.0.1"] }
`, job, hooks, web.URL, key)
	}
	s, _ := sitetest.NewDatabaseSite(t, "CREATE TABLE items AS SELECT 7 AS id", config)
	s.PythonHandlers(usual+"prepared.py", strings.Join(folders, string(os.PathListSeparator)), "plain", "hooked")
	host := s.Start()
	wantResults(s, "plain", map[string]string{
		"with_clients":     "3",
		"with_django":      "[7]",
		"with_late_module": `late [{"model": "shop.item", "pk": 7, "fields": {}}] late_django`,
		"with_sqlalchemy":  "[]",
		"with_jinja":       "[<]1!",
		"other_settings":   "[&lt;] tokeniter",
		"with_markdown":    `<h1 id="a">A</h1>`,
		"with_boto3":       "('eu-west-1', True)",
	})
	wantResults(s, "hooked", map[string]string{"hooks": "([], None)", "late_model": "[] _do_configure_registries"})
	if warned := host.Find(3, "must start an instance", "could not prepare"); len(warned) > 0 {
		t.Errorf("the host warns: %q", warned)
	}
}

func TestPyMongo(t *testing.T) {
	t.Parallel()
	packages, port := sitetest.Provided(t, "GUESTHAND_TEST_USUAL"), sitetest.New(t, "").StartMongoDB()
	config := sitetest.TCPQueue
	for _, instances := range []string{"fresh", "reuse"} {
		config += fmt.Sprintf(`[handlers.%s]
instances = %[1]q
start_timeout = "5m"
config = { URL = "mongodb://127.0.0.1:%s" }
tcp = { allow = ["127.0.0.1:%[2]s"], allow_private = ["127.0.0.1"] }
`, instances, port)
	}
	s := sitetest.New(t, config)
	s.PythonHandlers(usual+"mongo.py", packages, "fresh", "reuse")
	host := s.Start()
	for i, job := range []string{"fresh", "fresh", "reuse", "reuse"} {
		wantResults(s, job, map[string]string{"store": fmt.Sprint(5 * (i + 1))})
	}
	if warned := host.Find(3, "was dropped", "in the background"); len(warned) > 0 {
		t.Errorf("the host warns: %q", warned)
	}
}
