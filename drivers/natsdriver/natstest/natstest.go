// Package natstest is kept only for compatibility: it is public, but it only serves the tests of this repository.
//
// The package runs nats-server as a separate process for tests, which can kill it. The server is compiled once,
// from the version in go.mod.
package natstest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// OldBinary is the environment variable with the path of a nats-server below the minimum version. `make test` sets
// it to Debian's.
const OldBinary = "GUESTHAND_TEST_NATS_OLD"

const (
	serverModule = "github.com/nats-io/nats-server/v2"
	upWait       = 60 * time.Second
)

// Server is a nats-server with JetStream, on a loopback port and with its own store.
type Server struct {
	// URL is the address, which stays the same after a restart.
	URL string

	*servertest.Process
}

// Options configure a server.
type Options struct {
	// Binary is the server's path; empty for the version in go.mod.
	Binary string
	// Config is added to the configuration file.
	Config string
	// Domain is the server's JetStream domain; empty for none.
	Domain string
}

// Start runs the nats-server of the version in go.mod until the test ends.
func Start(t testing.TB) *Server { return StartWith(t, Options{}) }

// StartWith is Start with options.
func StartWith(t testing.TB, o Options) *Server {
	t.Helper()
	if o.Binary == "" {
		o.Binary = build(t)
	}
	addr, dir := servertest.FreeAddress(t), t.TempDir()
	config := filepath.Join(dir, "nats.conf")
	text := fmt.Sprintf("listen: %q\njetstream { store_dir: %q, domain: %q }\n%s\n", addr, filepath.Join(dir, "store"),
		o.Domain, o.Config)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p := servertest.Start(t, upWait, func() bool { return answers(addr) }, o.Binary, "-c", config)
	return &Server{URL: "nats://" + addr, Process: p}
}

// answers reports whether the server sends its greeting.
func answers(addr string) bool {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return false
	}
	defer func() { _ = c.Close() }()
	if err := c.SetReadDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return false
	}
	b := make([]byte, 4)
	n, _ := c.Read(b) // the text decides
	return string(b[:n]) == "INFO"
}

var built struct {
	once sync.Once
	path string
	err  error
}

// build compiles the server from the module's source, once per process. Later processes use the build cache.
func build(t testing.TB) string {
	t.Helper()
	built.once.Do(func() { built.path, built.err = buildServer() })
	if built.err != nil {
		t.Fatalf("build nats-server: %v", built.err)
	}
	return built.path
}

func buildServer() (string, error) {
	version, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", serverModule).Output()
	if err != nil {
		return "", fmt.Errorf("go list: %w", err)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	name := "nats-server-" + strings.TrimSpace(string(version))
	if runtime.GOOS == "windows" {
		name += ".exe"
	}
	path := filepath.Join(cache, "guesthand-test", name)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return "", err
	}
	// Several test processes may build at a time: each writes its own file and renames it.
	temporary := fmt.Sprintf("%s.%d", path, os.Getpid())
	cmd := exec.Command("go", "build", "-o", temporary, serverModule)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return path, os.Rename(temporary, path)
}

// Old returns the path of a nats-server 2.9: OldBinary's, or the one in PATH. It skips the test if there is none.
func Old(t testing.TB) string {
	t.Helper()
	tried := []string{os.Getenv(OldBinary)}
	if p, err := exec.LookPath("nats-server"); err == nil {
		tried = append(tried, p)
	}
	for _, p := range tried {
		out, err := exec.Command(p, "--version").Output()
		if err == nil && strings.Contains(string(out), "v2.9.") {
			return p
		}
	}
	t.Skipf("no nats-server 2.9 in $%s or PATH; `make test` unpacks Debian's", OldBinary)
	return ""
}
