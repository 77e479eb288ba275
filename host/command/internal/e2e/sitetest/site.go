package sitetest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/author"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// The exit statuses that users rely on.
const (
	ExitNotFine     = 1
	ExitUsage       = 2
	ExitUnreachable = 3
	ExitConfig      = 78
)

// What invoke and inspect print with --json.
type (
	Invocation author.Invocation
	Inspection author.Inspection
)

// Patience is the longest time that a test waits for something.
const Patience = 60 * time.Second

// Site is a directory with a configuration.
type Site struct {
	T   testing.TB
	Dir string

	dialed atomic.Pointer[admin.Client]
}

func New(t testing.TB, config string) *Site {
	t.Helper()
	s := &Site{T: t, Dir: t.TempDir()}
	if err := os.Mkdir(filepath.Join(s.Dir, "plugins"), 0o700); err != nil {
		t.Fatal(err)
	}
	hosttest.ShareCache(t, filepath.Join(s.Dir, "data"))
	s.Write("config.toml", config)
	return s
}

func (s *Site) Write(name, text string) {
	s.T.Helper()
	if err := os.MkdirAll(filepath.Dir(filepath.Join(s.Dir, name)), 0o700); err != nil {
		s.T.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(s.Dir, name), []byte(text), 0o600); err != nil {
		s.T.Fatal(err)
	}
}

func (s *Site) Puppet(job string) {
	hosttest.Install(s.T, filepath.Join(s.Dir, "plugins"), job, hosttest.Puppet(s.T))
}

func (s *Site) Command(args ...string) *exec.Cmd {
	c := exec.Command(os.Args[0], args...)
	c.Dir = s.Dir
	c.Env = append(os.Environ(), BeMain+"=1", "GUESTHAND_CONFIG=")
	return c
}

// Do runs a command and waits for its end.
func (s *Site) Do(args ...string) (stdout, stderr string, status int) {
	s.T.Helper()
	c := s.Command(args...)
	var out, errOut bytes.Buffer
	c.Stdout, c.Stderr = &out, &errOut
	err := c.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		s.T.Fatal(err)
	}
	return out.String(), errOut.String(), c.ProcessState.ExitCode()
}

// Must runs a command that must succeed, and returns its output.
func (s *Site) Must(args ...string) string {
	s.T.Helper()
	out, stderr, status := s.Do(args...)
	if status != 0 {
		s.T.Fatalf("guesthand %s: status %d\n%s", strings.Join(args, " "), status, stderr)
	}
	return out
}

// Lines decodes JSON lines.
func Lines[T any](t testing.TB, text string) []T {
	t.Helper()
	var all []T
	d := json.NewDecoder(strings.NewReader(text))
	for {
		var v T
		switch err := d.Decode(&v); {
		case errors.Is(err, io.EOF):
			return all
		case err != nil:
			t.Fatalf("%v in %s", err, text)
		}
		all = append(all, v)
	}
}

// Start starts a host and waits until it is ready.
func (s *Site) Start() *Process {
	s.T.Helper()
	return s.StartWith(s.Command("run"))
}

// Quiet is a configuration for commands that need no broker.
const Quiet = "[brokers.b]\ndriver = \"memory\"\n[queues.q]\nbroker = \"b\"\n"

// Metric returns the value of a metric without labels.
func (s *Site) Metric(name string) float64 {
	s.T.Helper()
	text, err := s.Get("/metrics")
	if err != nil {
		s.T.Fatal(err)
	}
	_, after, found := strings.Cut(text, "\n"+name+" ")
	value, _, _ := strings.Cut(after, "\n")
	n, err := strconv.ParseFloat(value, 64)
	if err != nil || !found {
		s.T.Fatalf("no %s: %v", name, err)
	}
	return n
}

// Client connects to the host's socket. All calls share one client, because each client keeps a connection open.
func (s *Site) Client() *admin.Client {
	s.T.Helper()
	if c := s.dialed.Load(); c != nil {
		return c
	}
	c, err := admin.DialSocket(s.T.Context(), filepath.Join(s.Dir, "data", "guesthand.sock"))
	if err != nil {
		s.T.Fatal(err)
	}
	s.dialed.Store(c)
	return c
}

// Says fails the test unless a command ends with this status, and its output has all these parts.
func (s *Site) Says(command string, status int, parts ...string) {
	s.T.Helper()
	out, stderr, got := s.Do(strings.Fields(command)...)
	for _, part := range parts {
		if got != status || !strings.Contains(out+stderr, part) {
			s.T.Errorf("%s: status %d, want %d and %q in\n%s%s", command, got, status, part, out, stderr)
		}
	}
}

const PlainConfig = `
[brokers.b]
driver = "memory"
[queues.q]
broker = "b"
[admin]
listen = "none"
`

// Get sends a request to the running host through its socket.
func (s *Site) Get(path string) (string, error) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", filepath.Join(s.Dir, "data", "guesthand.sock"))
		}}}
	res, err := client.Get("http://localhost" + path)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	return string(b), err
}
