package sitetest

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/programtest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// PostHandler is the module of bench --wait.
const PostHandler = "host/command/internal/bench/handlers/post.wasm"

// BuildGuest builds a Go handler in testdata.
func BuildGuest(t testing.TB, name string, flags ...string) []byte {
	t.Helper()
	wasm, err := programtest.Guest(filepath.Join("testdata", name), append(flags, programtest.Library)...)
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

// BuildGoHandler builds the package in a folder of testdata/database.
func BuildGoHandler(t *testing.T, dir string) []byte {
	t.Helper()
	return BuildGuest(t, filepath.Join("database", dir))
}

// AwaitLoaded waits for a module that may take minutes to compile.
func (s *Site) AwaitLoaded(job string) {
	s.T.Helper()
	hosttest.Eventually(s.T, 20*Patience, job+" is loaded", func() bool {
		status := s.Handler(job)
		if status.Error != "" {
			s.T.Fatalf("%s: %s", job, status.Error)
		}
		return status.State == plugindir.Ready
	})
}

// SendAndWait returns the result of a message, and what went wrong.
func (s *Site) SendAndWait(job, payload string) string {
	out, stderr, status := s.Do("send", "q", job, "--payload", payload, "--wait")
	if status != 0 {
		return out + stderr
	}
	return out
}

// BuildFor builds a script without the settings of any job, and installs it for the jobs.
func (s *Site) BuildFor(script string, jobs ...string) {
	s.T.Helper()
	s.Must("build", script, "-o", "handler.wasm")
	wasm, err := os.ReadFile(filepath.Join(s.Dir, "handler.wasm"))
	if err != nil {
		s.T.Fatal(err)
	}
	for _, job := range jobs {
		s.Put(job+".wasm", wasm)
	}
}

// PythonHandlers builds a script of testdata/database/python, and installs it for the jobs.
func (s *Site) PythonHandlers(script, packages string, jobs ...string) {
	s.T.Helper()
	source, err := filepath.Abs(filepath.Join("testdata", "database", "python", script))
	if err != nil {
		s.T.Fatal(err)
	}
	c := s.Command("build", source, "-o", s.Plugin(jobs[0]+".wasm"))
	c.Env = append(c.Env, "PYTHONPATH="+packages)
	if out, err := c.CombinedOutput(); err != nil {
		s.T.Fatalf("build %s: %v\n%s", script, err, out)
	}
	for _, job := range jobs[1:] {
		if err := os.Link(s.Plugin(jobs[0]+".wasm"), s.Plugin(job+".wasm")); err != nil {
			s.T.Fatal(err)
		}
	}
}

// MovingLibraries returns a folder with node_modules, and with bin/python and its packages.
func MovingLibraries(t *testing.T) string {
	return Provided(t, "GUESTHAND_TEST_MOVING")
}

// BuildMoved copies testdata/moving, and builds one of its files for a job.
func (s *Site) BuildMoved(libraries, file, job string) {
	s.T.Helper()
	if err := os.CopyFS(s.Dir, os.DirFS("testdata/moving")); err != nil {
		s.T.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(libraries, "node_modules"), filepath.Join(s.Dir, "node_modules")); err != nil {
		s.T.Fatal(err)
	}
	c := s.Command("build", file, "-o", s.Plugin(job+".wasm"))
	c.Env = append(c.Env, "VIRTUAL_ENV="+libraries)
	if out, err := c.CombinedOutput(); err != nil {
		s.T.Fatalf("build %s: %v\n%s", file, err, out)
	}
}

// Testdata returns a file of the folder testdata that all tests share.
func Testdata(t *testing.T, path string) []byte {
	t.Helper()
	return TreeFile(t, "host/command/internal/e2e/testdata/"+path)
}

// TreeFile returns a file of the repository.
func TreeFile(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(hosttest.Root(), filepath.FromSlash(path)))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Lettered returns a module whose result is "version " and the letter.
func Lettered(t *testing.T, letter byte) []byte {
	t.Helper()
	return bytes.Replace(TreeFile(t, "host/internal/config/plugindir/testdata/version.wasm"), []byte("version A"), []byte{'v', 'e', 'r', 's', 'i', 'o', 'n', ' ', letter}, 1)
}

func (s *Site) Plugin(name string) string { return filepath.Join(s.Dir, "plugins", name) }

// Put overwrites a file in the plug-in directory, like cp.
func (s *Site) Put(name string, data []byte) {
	s.T.Helper()
	if err := os.WriteFile(s.Plugin(name), data, 0o600); err != nil {
		s.T.Fatal(err)
	}
}

// Rename replaces a file in the plug-in directory atomically, like mv.
func (s *Site) Rename(name string, data []byte) {
	s.T.Helper()
	s.Put("."+name+".tmp", data)
	if err := os.Rename(s.Plugin("."+name+".tmp"), s.Plugin(name)); err != nil {
		s.T.Fatal(err)
	}
}

// Handler returns the state of a job's handler, or a zero Status if there is none.
func (s *Site) Handler(job string) plugindir.Status {
	s.T.Helper()
	all, err := s.Client().Handlers(s.T.Context())
	if err != nil {
		s.T.Fatal(err)
	}
	for _, h := range all {
		if h.Job == job {
			return h
		}
	}
	return plugindir.Status{}
}

// Refused waits until the host reports this error for the newest module of a job.
func (s *Site) Refused(job, why string) plugindir.Status {
	s.T.Helper()
	hosttest.Eventually(s.T, Patience, job+" to be refused: "+why, func() bool { return strings.Contains(s.Handler(job).Error, why) })
	return s.Handler(job)
}

// One returns the only run of a message.
func (s *Site) One(id string) ledger.Row {
	s.T.Helper()
	rows := s.Runs("--id", id)
	if len(rows) != 1 {
		s.T.Fatalf("message %s has %d runs, want 1: %+v", id, len(rows), rows)
	}
	return rows[0]
}

// MakeIdle waits until a host with loaded = 1 has unloaded a handler. It keeps sending messages to another job for that.
func (s *Site) MakeIdle(job, other string) {
	s.T.Helper()
	hosttest.Eventually(s.T, 5*Patience, job+" to be idle", func() bool {
		if s.Handler(other).Idle {
			s.SendAll("q", []drivers.Message{{Job: other}})
		}
		return s.Handler(job).Idle
	})
}
