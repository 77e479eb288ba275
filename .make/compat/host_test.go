package compat_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// patience bounds every wait. Only a failing test uses it up, but on a busy machine Python takes minutes to compile.
const patience = 10 * time.Minute

// slowMachine is the part of a configuration that gives handlers enough time on a busy machine.
const slowMachine = `
[limits]
timeout = "9m"
start_timeout = "2m"
compile_time = "5m"
`

// newSite returns a folder with a configuration, and with modules by job in its plug-in directory.
func newSite(t *testing.T, config string, modules map[string][]byte) string {
	t.Helper()
	dir, err := os.MkdirTemp(workDir, "") // t.TempDir is too long for the path of a socket
	check(t, err)
	writeFile(t, filepath.Join(dir, "config.toml"), "plugins = \"plugins\"\n"+config)
	writeFile(t, filepath.Join(dir, ".env"), "SECRET="+secret+"\n")
	check(t, os.Mkdir(filepath.Join(dir, "plugins"), 0o700))
	for job, module := range modules {
		writeFile(t, filepath.Join(dir, "plugins", job+".wasm"), module)
	}
	return dir
}

// probes returns the probe, as the release builds it, for each of the jobs.
func probes(t *testing.T, jobs ...string) map[string][]byte {
	t.Helper()
	current.probe(t) // fills the tree's cache, so that its hosts do not all compile the runtime at once
	modules := map[string][]byte{}
	for _, job := range jobs {
		modules[job] = released.probe(t)
	}
	return modules
}

// host is a running `guesthand run`.
type host struct {
	*version
	dir     string
	process *os.Process
	ended   chan struct{} // closed when the process has ended
	exit    error         // of the process; valid after ended
	client  *http.Client  // reaches the host's socket
}

// start runs a host in a site until the test ends, and waits until it serves all its modules.
func (v *version) start(t *testing.T, dir string) *host {
	t.Helper()
	v.shareCache(t, dir)
	log, err := os.CreateTemp(dir, "log-")
	check(t, err)
	c := v.command(context.Background(), dir, "run")
	c.Stdout, c.Stderr = log, log
	check(t, errors.Join(c.Start(), log.Close()))
	h := &host{version: v, dir: dir, process: c.Process, ended: make(chan struct{})}
	h.client = &http.Client{Timeout: patience, Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, "data", "guesthand.sock"))
		}}}
	go func() {
		h.exit = c.Wait()
		close(h.ended)
	}()
	t.Cleanup(func() {
		h.signal(t, syscall.SIGKILL)
		if t.Failed() {
			lines := strings.Split(string(readFile(t, log.Name())), "\n")
			t.Logf("the log of the %s's host ends with:\n%s", v.name, strings.Join(lines[max(0, len(lines)-12):], "\n"))
		}
	})
	h.awaitHandlers(t)
	return h
}

// secret is the token of the API, and the key of the journals.
const secret = "0123456789abcdef0123456789abcdef"

// shareCache lets a site use the version's compiled code, since compiling takes most of the time of these tests.
func (v *version) shareCache(t *testing.T, dir string) {
	t.Helper()
	compiled := filepath.Join(v.cacheHome(), "guesthand", "compiled")
	link := filepath.Join(dir, "data", "cache")
	check(t, errors.Join(os.MkdirAll(compiled, 0o700), os.MkdirAll(filepath.Dir(link), 0o700), os.RemoveAll(link)))
	check(t, os.Symlink(compiled, link))
}

func (h *host) awaitHandlers(t *testing.T) {
	t.Helper()
	modules, err := filepath.Glob(filepath.Join(h.dir, "plugins", "*.wasm"))
	check(t, err)
	h.eventually(t, func() error {
		ready, err := h.try(request{method: "GET", path: "/readyz"})
		if err != nil {
			return err
		}
		serving := 0
		for _, m := range items[struct{ Job, State, Error string }](t, h, "/v1/handlers") {
			if m.Error != "" {
				t.Fatalf("the %s refuses the module %s: %s", h.name, m.Job, m.Error)
			}
			if m.State == "ready" {
				serving++
			}
		}
		return errors.Join(equal("handlers that serve", serving, len(modules)),
			equal("status of /readyz "+ready.stdout, ready.status, http.StatusOK))
	})
}

// signal sends a signal to the host if it still runs, and waits for its end.
func (h *host) signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	if err := h.process.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		check(t, err)
	}
	select {
	case <-h.ended:
	case <-time.After(patience):
		t.Fatalf("the %s's host does not end after the signal %q", h.name, s)
	}
	h.client.CloseIdleConnections()
}

// stop ends the host as a service manager does.
func (h *host) stop(t *testing.T) {
	t.Helper()
	h.signal(t, syscall.SIGTERM)
	if h.exit != nil {
		t.Errorf("the %s's host ends after SIGTERM with: %v", h.name, h.exit)
	}
}

// eventually waits until a condition returns nil. It fails with the last error if the host ends, or patience does.
func (h *host) eventually(t *testing.T, condition func() error) {
	t.Helper()
	deadline := time.After(patience)
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		err := condition()
		if err == nil {
			return
		}
		select {
		case <-time.After(pause):
		case <-h.ended:
			t.Fatalf("the %s's host has ended (%v): %v", h.name, h.exit, err)
		case <-deadline:
			t.Fatalf("on the %s's host, after %s: %v", h.name, patience, err)
		}
	}
}

// equal returns an error that names what differs, or nil.
func equal[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: got %+v, want %+v", what, got, want)
	}
	return nil
}

// expect is equal for something that must hold at once.
func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if err := equal(what, got, want); err != nil {
		t.Error(err)
	}
}
