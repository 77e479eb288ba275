package compat_test

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	// The release's config.toml explains these two kinds of comments at its top.
	defaultLine = regexp.MustCompile(`(?m)^#([a-z0-9_]+ = )`)
	exampleLine = regexp.MustCompile(`(?m)^# ([a-z0-9_]+ = |\[[a-z0-9_.]+\]$)`)
	variable    = regexp.MustCompile(`env:(\w+)`)
)

// ping returns a small module of the release that succeeds.
func ping(t *testing.T) []byte {
	return readFile(t, released.tree, "plugins", "examples", "ping", "ping.wasm")
}

// The tree accepts the release's config.toml, and every key that it documents. The files name servers that are not ours.
// So the test uses invoke, which reads the whole file, but opens no broker and listens nowhere.
func TestConfiguration(t *testing.T) {
	t.Parallel()
	reference := string(readFile(t, released.tree, "config.toml"))
	withDefaults := defaultLine.ReplaceAllString(reference, "$1")
	withExamples := exampleLine.ReplaceAllString(withDefaults, "$1")
	cert, key := certificate(t)
	for _, c := range []struct {
		name, text string
		status     int
	}{
		{"as released", reference, 0},
		{"with all defaults", withDefaults, 0},
		// These two keys exclude each other.
		{"with all examples but unique", strings.Replace(withExamples, "\nunique =", "\n#", 1), 0},
		{"with all examples but debounce", strings.Replace(withExamples, "\ndebounce =", "\n#", 1), 0},
		{"other forms of values", string(readFile(t, "testdata", "values.toml")), 0},
		{"with an unknown key", "no_such_key = 1\n" + reference, 2}, // shows that invoke reads the file
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			writeFile(t, filepath.Join(dir, "config.toml"), c.text)
			writeFile(t, filepath.Join(dir, "ping.wasm"), ping(t))
			writeFile(t, filepath.Join(dir, "ca.pem"), cert)
			writeFile(t, filepath.Join(dir, "client.pem"), cert)
			writeFile(t, filepath.Join(dir, "client.key"), key)
			writeFile(t, filepath.Join(dir, "secret.txt"), secret)
			check(t, errors.Join(os.Mkdir(filepath.Join(dir, "tables"), 0o700), os.Mkdir(filepath.Join(dir, "uploads"), 0o700)))
			env := map[string]bool{}
			var lines strings.Builder
			for _, m := range variable.FindAllStringSubmatch(c.text, -1) {
				if !env[m[1]] {
					env[m[1]] = true
					fmt.Fprintf(&lines, "%s=%s-%[1]s\n", m[1], secret) // tokens must differ
				}
			}
			writeFile(t, filepath.Join(dir, ".env"), lines.String())
			for _, v := range []*version{released, current} {
				if out := v.run(t, dir, "invoke", "ping.wasm", "-c", "config.toml"); out.status != c.status {
					t.Errorf("the %s exits with %d, want %d:\n%s", v.name, out.status, c.status, out.stderr)
				}
			}
		})
	}
}

// certificate returns any certificate and its key, for settings that name such files.
func certificate(t *testing.T) (cert, key []byte) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	check(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
}

// A sidecar of the release gives its handler the same settings in the tree, and so does the lack of one.
func TestSidecars(t *testing.T) {
	t.Parallel()
	sidecars := map[string]string{
		"empty": "",
		"highest": `timeout = "10m"` + "\n" + `memory = "256MiB"` + "\n" +
			`retry = { max_attempts = 100, max_stalls = 5 }`,
		"gates": "concurrency = 4\n" + `rate = "5/s"` + "\n" + `instances = "reuse"` + "\n" +
			`limits = [{ running = 5, key = "header:Tenant" }, { rate = "100/m", key = "json:/account/id" }]`,
		"fixed": "[retry]\n" + `backoff = "fixed"` + "\n" + `delay = "1m"`,
	}
	const grants = `
config = { quality = "85" }
secrets = { TOKEN = "env:GUESTHAND_TOKEN" }
http = { allow = ["api.example.com"] }
kv = { max_keys = 5 }
send = ["work"]`
	for _, trusted := range []bool{false, true} {
		t.Run(fmt.Sprint("trusted ", trusted), func(t *testing.T) {
			var settings []any
			for _, v := range []*version{released, current} {
				dir := newSite(t, fmt.Sprintf("trust_sidecars = %t\n", trusted)+inMemory+"retry = {}\n", nil)
				for job, text := range sidecars {
					if trusted {
						text = grants + "\n" + text
					}
					writeFile(t, filepath.Join(dir, "plugins", job+".wasm"), ping(t))
					writeFile(t, filepath.Join(dir, "plugins", job+".toml"), text)
				}
				h := v.start(t, dir)
				settings = append(settings, decode[setup](t, h.call(t, request{method: "GET", path: "/v1/setup"})))
				h.stop(t)
			}
			expect(t, "the settings", fmt.Sprintf("%+v", settings[1]), fmt.Sprintf("%+v", settings[0]))
		})
	}
}

// setup has the values of /v1/setup that are not sentences.
type setup struct {
	Queues []struct {
		Concurrency int
		LeaseMS     int `json:"lease_ms"`
	}
	Handlers []struct {
		Job, Rate, Instances string
		Concurrency          int
		TimeoutMS            int `json:"timeout_ms"`
		MemoryBytes          int `json:"memory_bytes"`
	}
}

// inMemory is a configuration that needs no server. Keys of the queue "work" may follow.
const inMemory = `
[admin]
listen = "none"
[brokers.main]
driver = "memory"
[queues.work]
broker = "main"
`
