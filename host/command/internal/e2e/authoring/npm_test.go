package authoring_test

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// npmSite is a site with the packages of make test-npm. Its handler and Node get the same environment.
type npmSite struct {
	dir string
	env []string
}

func newNPMSite(t *testing.T, settings string, env map[string]string) npmSite {
	t.Helper()
	var n npmSite
	config := sitetest.Quiet + "[handlers.script]\nstart_timeout = \"5m\"\ntimeout = \"5m\"\n" + settings + "\n[handlers.script.config]\n"
	for name, value := range env {
		config += fmt.Sprintf("%s = %q\n", name, value)
		n.env = append(n.env, name+"="+value)
	}
	n.dir = sitetest.New(t, config).Dir
	if err := os.Symlink(npmModules(t), filepath.Join(n.dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(n.dir, os.DirFS("testdata/javascript/npm")); err != nil {
		t.Fatal(err)
	}
	return n
}

func npmModules(t *testing.T) string {
	t.Helper()
	installed := os.Getenv("GUESTHAND_NPM")
	if installed == "" {
		t.Skip("needs Node and many packages from npm: make test-npm")
	}
	return filepath.Join(installed, "node_modules")
}

// results returns what a script returns in a handler and in Node.
func (n npmSite) results(t *testing.T, name, script string) (handler, node string) {
	t.Helper()
	handler = result((&sitetest.Site{T: t, Dir: n.dir}), t, name, script, "--no-start")
	c := exec.Command("node", "--input-type=module", "-e",
		`import run from "./`+name+`"; process.stdout.write(await run(), () => process.exit())`)
	c.Dir, c.Stderr = n.dir, t.Output()
	c.Env = append([]string{"TZ=UTC", "HOME=" + n.dir, "TMPDIR=" + t.TempDir()}, n.env...)
	out, err := c.Output()
	if err != nil {
		t.Fatalf("the handler returns %s, but Node fails: %v", handler, err)
	}
	return handler, string(out)
}

// echoAPI answers with what it got, and with 404 below /missing. /last returns the latest body, once.
func echoAPI(t *testing.T) *httptest.Server {
	var last atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body []byte
		var err error
		content := io.Reader(r.Body)
		if r.Header.Get("Content-Encoding") == "gzip" {
			content, err = gzip.NewReader(content)
		}
		if err == nil {
			body, err = io.ReadAll(content)
		}
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Path == "/last":
			fmt.Fprint(w, last.Swap(""))
		case strings.HasPrefix(r.URL.Path, "/missing"):
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"message": "no such thing"}`)
		default:
			last.Store(string(body))
			got := r.Method + " " + r.URL.Path + " " + string(body)
			json.NewEncoder(w).Encode(map[string]any{"ok": err == nil, "got": got, "body": got, "data": map[string]any{"got": got}})
		}
	}))
	t.Cleanup(server.Close)
	return server
}

// Popular packages from npm give the same results and errors in a handler as in Node.
func TestPopularPackages(t *testing.T) {
	npmModules(t)
	api, aws := echoAPI(t), sqstest.StartEmulator(t).URL // make test-npm chooses moto, which also has S3
	n := newNPMSite(t, fmt.Sprintf(`http = { allow = [%q, %q], allow_private = ["127.0.0.1"] }`, api.URL, aws), map[string]string{
		"AWS_ENDPOINT_URL": aws, "AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b",
		"AWS_EC2_METADATA_DISABLED": "true", "RESEND_BASE_URL": api.URL, "SENTRY_DSN": "http://key@" + api.Listener.Addr().String() + "/1",
	})
	for line := range strings.Lines(string(sitetest.Testdata(t, "javascript/npm/uses.txt"))) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		use := strings.Split(line, " | ")
		failure := ""
		if len(use) > 3 {
			failure = fmt.Sprintf(`await (async () => %s)().then(() => Promise.reject("no error"), (e) => [e.name, e.code, e.message])`, use[3])
		}
		script := fmt.Sprintf(`import %s from %q;
const url = %q, missing = url + "/missing", host = "127.0.0.1", port = %d;
export default async () => JSON.stringify([await (%s), %s]);`, use[1], use[0], api.URL, api.Listener.Addr().(*net.TCPAddr).Port, use[2], failure)
		if strings.Contains(line, "folder()") {
			script += `import fs from "node:fs"; import os from "node:os"; const folder = () => fs.mkdtempSync(os.tmpdir() + "/");`
		}
		t.Run(strings.ReplaceAll(strings.TrimPrefix(use[0], "./"), "/", "_"), func(t *testing.T) {
			if got, want := n.results(t, "use.mjs", script); got != want {
				t.Errorf("the result is\n%s, and in Node\n%s", got, want)
			}
		})
	}
}

func TestPlatformInNode(t *testing.T) {
	n := newNPMSite(t, "", map[string]string{"TZ": "Europe/Berlin"})
	if got, want := n.results(t, "platform.cjs", string(sitetest.Testdata(t, "javascript/platform.cjs"))); got != want {
		t.Errorf("in a handler: %s\nin Node: %s", got, want)
	}
}

// Intl answers as in Node, or says what it lacks. Node must have the version of CLDR that the data was made with.
func TestIntlAsInNode(t *testing.T) {
	handler, node := newNPMSite(t, "", nil).results(t, "use.mjs", `import calls from "./intl.js"; export default () => calls();`)
	want := strings.Split(node, "\n")
	lacking := 0
	for i, got := range strings.Split(handler, "\n") {
		if strings.Contains(got, "Intl has no data for") {
			lacking++
		} else if got != want[i] {
			t.Errorf("%s, and in Node\n%s", got, want[i])
		}
	}
	if lacking > len(want)/20 {
		t.Errorf("Intl lacks the data for %d of %d calls", lacking, len(want))
	}
}
