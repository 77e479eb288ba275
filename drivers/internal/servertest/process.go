// Package servertest runs a broker's own program for the tests of the drivers: as a process that they can kill, pause
// and start again, on a free port, and behind a proxy that breaks connections.
package servertest

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"
)

// Process is a server's program that runs as a child process for as long as a test wants.
type Process struct {
	t       testing.TB
	args    []string
	answers func() bool
	wait    time.Duration

	mu  sync.Mutex
	cmd *exec.Cmd // nil while the program does not run
}

// Start runs a program until the test ends. It returns when answers returns true, and fails the test after wait.
func Start(t testing.TB, wait time.Duration, answers func() bool, program string, args ...string) *Process {
	t.Helper()
	p := &Process{t: t, args: append([]string{program}, args...), answers: answers, wait: wait}
	p.up()
	t.Cleanup(p.Kill)
	return p
}

// Kill kills the process.
func (p *Process) Kill() {
	p.t.Helper()
	p.end(os.Kill)
}

// Stop shuts the process down.
func (p *Process) Stop() {
	p.t.Helper()
	p.end(os.Interrupt)
}

// Restart starts the program again. If it still runs, Restart first shuts it down.
func (p *Process) Restart() {
	p.t.Helper()
	p.Stop()
	p.up()
}

// Pause suspends the process; Resume continues it.
func (p *Process) Pause() {
	p.t.Helper()
	p.signal(stopSignal)
}

// Resume continues a paused process.
func (p *Process) Resume() {
	p.t.Helper()
	p.signal(contSignal)
}

func (p *Process) name() string { return filepath.Base(p.args[0]) }

func (p *Process) signal(sig os.Signal) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		p.t.Fatalf("%s does not run", p.name())
	}
	if err := p.cmd.Process.Signal(sig); err != nil {
		p.t.Fatalf("signal %s: %v", p.name(), err)
	}
}

func (p *Process) end(sig os.Signal) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		return
	}
	if runtime.GOOS == "windows" {
		sig = os.Kill
	}
	if err := p.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Errorf("end %s: %v", p.name(), err)
	}
	_ = p.cmd.Wait() // a signal ends the process, so an error is expected
	p.cmd = nil
}

func (p *Process) up() {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	cmd := exec.Command(p.args[0], p.args[1:]...)
	var said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Start(); err != nil {
		p.t.Fatalf("start %s: %v", p.name(), err)
	}
	for end := time.Now().Add(p.wait); !p.answers(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			_ = cmd.Process.Kill()
			_ = cmd.Wait() // the process was killed; its output shows the reason
			p.t.Fatalf("%s does not answer: %s", p.name(), said.String())
		}
	}
	p.cmd = cmd
}

// Parallel is for a TestMain. It lets n tests run in parallel unless -test.parallel is set, because most of them
// only wait for a lease or a delay to end.
func Parallel(n int) {
	flag.Parse()
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		if err := f.Value.Set(strconv.Itoa(n)); err != nil {
			panic(err)
		}
	}
}
