package sitetest

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
)

const TCPQueue = Embedded + `
[admin]
listen = "none"
[limits]
compile_time = "20m"
start_timeout = "2m"
[queues.q]
broker = "b"
concurrency = 32
retry = { max_attempts = 1 }
`

func ListenOnLoopback(t testing.TB) (net.Listener, int) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return listener, listener.Addr().(*net.TCPAddr).Port
}

// TCPHandlers builds a source of testdata/tcp for these jobs. packages is the folder with its libraries, or "".
func (s *Site) TCPHandlers(t *testing.T, source, packages string, jobs ...string) {
	t.Helper()
	switch filepath.Ext(source) {
	case ".py":
		s.PythonHandlers(filepath.Join("..", "..", "tcp", "python", source), packages, jobs...)
	case ".js":
		script, err := os.ReadFile(filepath.Join("testdata", "tcp", "javascript", source))
		if err == nil && packages != "" {
			err = os.Symlink(filepath.Join(packages, "node_modules"), filepath.Join(s.Dir, "node_modules"))
		}
		if err != nil {
			t.Fatal(err)
		}
		s.Write(source, string(script))
		s.BuildFor(source, jobs...)
	default:
		wasm := BuildGoHandler(t, filepath.Join("..", "tcp", source))
		for _, job := range jobs {
			s.Put(job+".wasm", wasm)
		}
	}
}

// ReplaysAlike checks that a job's module repeats its recorded runs.
func (s *Site) ReplaysAlike(job string, runs int) {
	s.T.Helper()
	out, stderr, _ := s.Do("compare", s.Plugin(job+".wasm"), "--job", job)
	if out != fmt.Sprintf("0 of %d messages differ\n", runs) {
		s.T.Errorf("compare %s, %d runs: %.2000s%.2000s", job, runs, out, stderr)
	}
}
