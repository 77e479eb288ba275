package sitetest

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
)

// Process is a host in its own process.
type Process struct {
	t    testing.TB
	Cmd  *exec.Cmd
	Done chan struct{}

	Mu    sync.Mutex
	Lines []string
	seen  chan struct{} // a token for each new line

	rest                *resttest.Check // nil if the process is not a host
	suspended, stopping atomic.Bool     // by the test's signals
}

// StartWith is like start, but runs the host with the given command. The test ends with the check of package resttest.
func (s *Site) StartWith(c *exec.Cmd) *Process {
	s.T.Helper()
	p := &Process{t: s.T, Cmd: c, Done: make(chan struct{}), seen: make(chan struct{}, 1), rest: resttest.Of(s.T)}
	stderr, err := p.Cmd.StderrPipe()
	if err != nil {
		s.T.Fatal(err)
	}
	if err := p.Cmd.Start(); err != nil {
		s.T.Fatal(err)
	}
	go p.read(stderr)
	s.T.Cleanup(func() {
		p.Kill()
		if s.T.Failed() {
			s.T.Logf("the end of the host's log:\n%s", p.Tail())
		}
	})
	s.watch(p)
	p.WaitFor(`"msg":"ready"`)
	return p
}

func (p *Process) read(stderr io.Reader) {
	r := bufio.NewScanner(stderr)
	r.Buffer(nil, 1<<20)
	for r.Scan() {
		p.Mu.Lock()
		p.Lines = append(p.Lines, r.Text())
		p.Mu.Unlock()
		select {
		case p.seen <- struct{}{}:
		default:
		}
	}
	p.Cmd.Wait() // the state has the result
	if !p.Cmd.ProcessState.Success() {
		p.cutOff()
	}
	close(p.Done)
}

// Tail returns the last lines of the log, for error messages.
func (p *Process) Tail() string {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	return strings.Join(p.Lines[max(0, len(p.Lines)-20):], "\n")
}

// Find returns the first log lines, at most maximum, that contain any of the texts.
func (p *Process) Find(maximum int, texts ...string) (found []string) {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	for _, l := range p.Lines {
		if len(found) < maximum && slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(l, text) }) {
			found = append(found, l)
		}
	}
	return found
}

// Count returns the number of log lines that contain the text.
func (p *Process) Count(text string) (n int) {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	for _, l := range p.Lines {
		if strings.Contains(l, text) {
			n++
		}
	}
	return n
}

// WaitFor waits until a log line contains the text.
func (p *Process) WaitFor(text string) {
	p.t.Helper()
	timeout := time.After(Patience)
	for p.Count(text) == 0 {
		select {
		case <-p.seen:
		case <-time.After(20 * time.Millisecond):
		case <-p.Done:
			if p.Count(text) == 0 {
				p.t.Fatalf("the host ended before it logged %s:\n%s", text, p.Tail())
			}
		case <-timeout:
			p.t.Fatalf("not logged within %s: %s\n%s", Patience, text, p.Tail())
		}
	}
}

// Kill ends the process like kill -9, and waits for its end.
func (p *Process) Kill() {
	p.Cmd.Process.Kill() // it may have ended by itself
	<-p.Done
}

func (p *Process) Signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
	switch s {
	case suspend:
		p.suspended.Store(true)
		p.cutOff()
	case goOn:
		p.suspended.Store(false)
	case syscall.SIGTERM, syscall.SIGINT, syscall.SIGKILL:
		p.stopping.Store(true)
	}
}

// Insist repeats a signal until the process has ended, because the host counts signals that follow closely as
// one.
func (p *Process) Insist(s syscall.Signal) {
	p.t.Helper()
	hosttest.Eventually(p.t, Patience, "the end", func() bool {
		select {
		case <-p.Done:
			return true
		default:
			p.Cmd.Process.Signal(s) // it may have ended by itself
			return false
		}
	})
}

// Wait waits for the end of the process and returns the exit status.
func (p *Process) Wait() int {
	p.t.Helper()
	select {
	case <-p.Done:
		return p.Cmd.ProcessState.ExitCode()
	case <-time.After(Patience):
		p.t.Fatalf("the host did not stop within %s\n%s", Patience, p.Tail())
		return -1
	}
}

// Stop sends SIGTERM and waits until the host has stopped.
func (p *Process) Stop() {
	p.t.Helper()
	p.Signal(syscall.SIGTERM)
	if status := p.Wait(); status != 0 {
		p.t.Fatalf("status %d after a drain\n%s", status, p.Tail())
	}
}

// WaitForCount waits until n log lines contain the text.
func (p *Process) WaitForCount(text string, n int) {
	p.t.Helper()
	hosttest.Eventually(p.t, Patience, fmt.Sprintf("%d lines with %s", n, text), func() bool { return p.Count(text) >= n })
}

// Suspended reports whether all threads stand still. After SIGSTOP, a busy machine may let some of them run for a while.
func (p *Process) Suspended() bool {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Cmd.Process.Pid))
	if err != nil || len(threads) == 0 {
		p.t.Fatalf("no threads in /proc: %v", err)
	}
	for _, file := range threads {
		stat, err := os.ReadFile(file)
		if _, state, _ := strings.Cut(string(stat), ") "); err == nil && !strings.HasPrefix(state, "T") {
			return false
		}
	}
	return true
}

// All returns the whole log.
func (p *Process) All() string {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	return strings.Join(p.Lines, "\n")
}

// Launch starts a command without waiting for its end.
func (s *Site) Launch(c *exec.Cmd) *Process {
	s.T.Helper()
	p := &Process{t: s.T, Cmd: c, Done: make(chan struct{}), seen: make(chan struct{}, 1)}
	if len(c.Args) > 1 && c.Args[0] == os.Args[0] && c.Args[1] == "run" {
		p.rest = resttest.Of(s.T)
	}
	stderr, err := p.Cmd.StderrPipe()
	if err != nil {
		s.T.Fatal(err)
	}
	if err := p.Cmd.Start(); err != nil {
		s.T.Fatal(err)
	}
	go p.read(stderr)
	s.T.Cleanup(p.Kill)
	if p.rest != nil {
		s.watch(p)
	}
	return p
}
