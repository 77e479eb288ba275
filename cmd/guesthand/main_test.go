package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/author"
	"github.com/guesthand/guesthand/cmd/guesthand/internal/program"
	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/hosttest"
)

// beMain makes the test binary run the command instead of the tests. So tests can start it like a user, and
// kill it.
const beMain = "GUESTHAND_TEST_BE_MAIN"

// Main runs the tests of a subject, and exits.
func Main(tests testscript.TestingM) {
	guesthand := func() { os.Exit(program.Run("")) }
	if os.Getenv(beMain) != "" {
		guesthand()
	}
	// The tests' configurations refer to these variables. Parallel tests cannot set their own.
	for name, value := range map[string]string{"CLOUDFLARE_TOKEN": cftest.Token, "MISTAKES_TOKEN": "sesame",
		databasePasswordVariable: databasePassword} {
		if err := os.Setenv(name, value); err != nil {
			panic(err)
		}
	}
	// Most tests wait for leases and brokers, so run more of them in parallel than there are processors, unless
	// the command line sets -parallel.
	if err := flag.Set("test.parallel", strconv.Itoa(5*runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	testscript.Main(suite{tests}, map[string]func(){"guesthand": guesthand})
}

// shortTests are the tests that -short runs: whole hosts with as many parts at work as possible, and the commands that
// start goroutines. All tests would take too long under the race detector.
const shortTests = "^Test(SameTableOnEveryBroker|TwoStepStop|Bench|DevDeploys|(Control|View|Status)OfAllHosts|SharedLimits|" +
	"DatabaseSteps|DurableSleep|Signal|Events|OnDead|Schedules|Trace|MessageFromSendingToItsEnd|SendWaitsForAnotherHost)$"

// suite runs the tests, and ends what they share.
type suite struct{ tests testscript.TestingM }

func (s suite) Run() int {
	flag.Parse()
	// All subjects share cmd/guesthand/testdata.
	if err := os.Chdir("../../.."); err != nil {
		panic(err)
	}
	if testing.Short() && flag.Lookup("test.run").Value.String() == "" {
		if err := flag.Set("test.run", shortTests); err != nil {
			panic(err)
		}
	}
	status := pgtest.Run(s.tests)
	if err := removeRabbit(); err != nil {
		fmt.Println("FAIL: remove the RabbitMQ node:", err)
		return 1
	}
	return status
}

// The exit statuses that users rely on.
const (
	exitNotFine     = 1
	exitUsage       = 2
	exitUnreachable = 3
	exitConfig      = 78
)

// What invoke and inspect print with --json.
type (
	invocation author.Invocation
	inspection author.Inspection
)

// patience is the longest time that a test waits for something.
const patience = 60 * time.Second

// site is a directory with a configuration.
type site struct {
	t   testing.TB
	dir string

	dialed atomic.Pointer[admin.Client]
}

func newSite(t testing.TB, config string) *site {
	t.Helper()
	s := &site{t: t, dir: t.TempDir()}
	if err := os.Mkdir(filepath.Join(s.dir, "plugins"), 0o700); err != nil {
		t.Fatal(err)
	}
	hosttest.ShareCache(t, filepath.Join(s.dir, "data"))
	s.write("config.toml", config)
	return s
}

func (s *site) write(name, text string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) puppet(job string) {
	hosttest.Install(s.t, filepath.Join(s.dir, "plugins"), job, hosttest.Puppet(s.t))
}

func (s *site) command(args ...string) *exec.Cmd {
	c := exec.Command(os.Args[0], args...)
	c.Dir = s.dir
	c.Env = append(os.Environ(), beMain+"=1", "GUESTHAND_CONFIG=")
	return c
}

// do runs a command and waits for its end.
func (s *site) do(args ...string) (stdout, stderr string, status int) {
	s.t.Helper()
	c := s.command(args...)
	var out, talk bytes.Buffer
	c.Stdout, c.Stderr = &out, &talk
	err := c.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		s.t.Fatal(err)
	}
	return out.String(), talk.String(), c.ProcessState.ExitCode()
}

// must runs a command that must succeed, and returns its output.
func (s *site) must(args ...string) string {
	s.t.Helper()
	out, talk, status := s.do(args...)
	if status != 0 {
		s.t.Fatalf("guesthand %s: status %d\n%s", strings.Join(args, " "), status, talk)
	}
	return out
}

// lines decodes JSON lines.
func lines[T any](t testing.TB, text string) []T {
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

// process is a host in its own process.
type process struct {
	t    testing.TB
	cmd  *exec.Cmd
	done chan struct{}

	mu    sync.Mutex
	lines []string
	seen  chan struct{} // a token for each new line
}

// start starts a host and waits until it is ready.
func (s *site) start() *process {
	s.t.Helper()
	return s.startWith(s.command("run"))
}

// startWith is like start, but runs the host with the given command.
func (s *site) startWith(c *exec.Cmd) *process {
	s.t.Helper()
	p := &process{t: s.t, cmd: c, done: make(chan struct{}), seen: make(chan struct{}, 1)}
	talk, err := p.cmd.StderrPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	go p.read(talk)
	s.t.Cleanup(func() {
		p.kill()
		if s.t.Failed() {
			s.t.Logf("the end of the host's log:\n%s", p.tail())
		}
	})
	p.waitFor(`"msg":"ready"`)
	return p
}

func (p *process) read(talk io.Reader) {
	r := bufio.NewScanner(talk)
	r.Buffer(nil, 1<<20)
	for r.Scan() {
		p.mu.Lock()
		p.lines = append(p.lines, r.Text())
		p.mu.Unlock()
		select {
		case p.seen <- struct{}{}:
		default:
		}
	}
	p.cmd.Wait() // the state has the result
	close(p.done)
}

// tail returns the last lines of the log, for error messages.
func (p *process) tail() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Join(p.lines[max(0, len(p.lines)-20):], "\n")
}

// find returns the first log lines, at most most, that contain any of the texts.
func (p *process) find(most int, texts ...string) (found []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lines {
		if len(found) < most && slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(l, text) }) {
			found = append(found, l)
		}
	}
	return found
}

// count returns the number of log lines that contain the text.
func (p *process) count(text string) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lines {
		if strings.Contains(l, text) {
			n++
		}
	}
	return n
}

// waitFor waits until a log line contains the text.
func (p *process) waitFor(text string) {
	p.t.Helper()
	timeout := time.After(patience)
	for p.count(text) == 0 {
		select {
		case <-p.seen:
		case <-time.After(20 * time.Millisecond):
		case <-p.done:
			if p.count(text) == 0 {
				p.t.Fatalf("the host ended before it logged %s:\n%s", text, p.tail())
			}
		case <-timeout:
			p.t.Fatalf("not logged within %s: %s\n%s", patience, text, p.tail())
		}
	}
}

// kill ends the process like kill -9, and waits for its end.
func (p *process) kill() {
	p.cmd.Process.Kill() // it may have ended by itself
	<-p.done
}

func (p *process) signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}

// insist repeats a signal until the process has ended, because the host counts signals that follow closely as
// one.
func (p *process) insist(s syscall.Signal) {
	p.t.Helper()
	hosttest.Eventually(p.t, patience, "the end", func() bool {
		select {
		case <-p.done:
			return true
		default:
			p.cmd.Process.Signal(s) // it may have ended by itself
			return false
		}
	})
}

// wait waits for the end of the process and returns the exit status.
func (p *process) wait() int {
	p.t.Helper()
	select {
	case <-p.done:
		return p.cmd.ProcessState.ExitCode()
	case <-time.After(patience):
		p.t.Fatalf("the host did not stop within %s\n%s", patience, p.tail())
		return -1
	}
}

// stop sends SIGTERM and waits until the host has stopped.
func (p *process) stop() {
	p.t.Helper()
	p.signal(syscall.SIGTERM)
	if status := p.wait(); status != 0 {
		p.t.Fatalf("status %d after a drain\n%s", status, p.tail())
	}
}
