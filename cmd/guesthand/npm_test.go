package main

import (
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
	"testing"
)

// Popular packages from npm give the same results in a handler as in Node.
func TestPopularPackages(t *testing.T) {
	installed := os.Getenv("GUESTHAND_NPM")
	if installed == "" {
		t.Skip("needs many packages from npm: make test-npm")
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(map[string]any{"ok": err == nil, "got": r.Method + " " + r.URL.Path + " " + string(body)})
	}))
	defer server.Close()
	s := newSite(t, quiet+fmt.Sprintf(`[handlers.script]
start_timeout = "2m"
timeout = "2m"
http = { allow = [%q], allow_private = ["127.0.0.1"] }`, server.URL))
	if err := os.Symlink(filepath.Join(installed, "node_modules"), filepath.Join(s.dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(testdata(t, "cmd/guesthand/testdata/javascript/npm/uses.txt"))) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		use := strings.SplitN(line, " | ", 3)
		words := strings.Fields(use[0])
		module, flags := words[0], words[1:]
		script := fmt.Sprintf(`import %s from %q;
const url = %q, host = "127.0.0.1", port = %d;
export default async () => JSON.stringify(await (%s));`, use[1], module, server.URL, server.Listener.Addr().(*net.TCPAddr).Port, use[2])
		t.Run(strings.ReplaceAll(module, "/", "_"), func(t *testing.T) {
			got := (&site{t: t, dir: s.dir}).result(t, "use.mjs", script, flags...)
			node := exec.Command("node", "-e", `import("./use.mjs").then((m) => m.default()).then(console.log)`)
			node.Dir = s.dir
			node.Stderr = t.Output()
			if want, err := node.Output(); err != nil || got+"\n" != string(want) {
				t.Errorf("the result is %s, and in Node %s (%v)", got, want, err)
			}
		})
	}
}
