package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// result is that of one go test.
type result struct {
	built     bool
	failure   string // "" if the package has passed
	passedAny bool
	skipped   []string
}

// run runs the tests with a break, or without one if c is nil. It leaves no process and no file.
func (s *suite) run(ctx context.Context, c *condition) (_ result, err error) {
	work, err := os.MkdirTemp("", "b") // short, because tests put sockets below it
	if err != nil {
		return result{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	if err := os.Chmod(work, 0o711); err != nil { // root's PostgreSQL runs as another user
		return result{}, err
	}
	var skip []string
	for _, test := range s.leftOut {
		skip = append(skip, "^(?:"+strings.ReplaceAll(test, "/", ")$/^(?:")+")$")
	}
	// GOGC is for the compiler alone: a host that finds it leaves its collector alone.
	cmd := exec.Command("bash", "-ec", s.exports+"\n"+`exec "$@"`, "bash", "go", "test", "./"+s.folder, "-json", "-count=1", "-failfast",
		"-vet=off", "-timeout=45m", "-exec=env -u GOGC", "-skip="+strings.Join(skip, "|"))
	// The cache of compiled modules starts empty. What sound code has put there could hide a break, and what broken code puts
	// there could fail later tests.
	cmd.Env = append(os.Environ(), "GOGC=400", "TMPDIR="+work, "GUESTHAND_TEST_CACHE="+filepath.Join(work, "cache"))
	if c != nil {
		broken, overlay := filepath.Join(work, "broken"), filepath.Join(work, "overlay.json")
		text, err := json.Marshal(map[string]any{"Replace": map[string]string{c.file: broken}})
		if err := errors.Join(err, os.WriteFile(broken, []byte(c.broken()), 0o600), os.WriteFile(overlay, text, 0o600)); err != nil {
			return result{}, err
		}
		cmd.Args = append(cmd.Args, "-overlay="+overlay)
	}

	events, end, err := os.Pipe()
	if err != nil {
		return result{}, err
	}
	defer events.Close()
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = end, end, &syscall.SysProcAttr{Setpgid: true}
	adoptOrphans()
	err = cmd.Start()
	_ = end.Close() // the child has its own
	if err != nil {
		return result{}, err
	}
	defer cmd.Process.Release()
	running, stop := context.WithCancel(ctx)
	defer stop()
	read := make(chan result)
	go func() { read <- readEvents(events, s.hang, stop) }()
	for running.Err() == nil && reap() != cmd.Process.Pid {
	}
	endGroup(cmd.Process.Pid)
	return <-read, context.Cause(ctx)
}

// reap returns the id of a child that has ended, or pauses. It takes any child, because a test that has killed an orphan may wait
// until that is gone.
func reap() int {
	pid, _ := syscall.Wait4(-1, nil, syscall.WNOHANG, nil) // there may be no child
	if pid <= 0 {
		time.Sleep(20 * time.Millisecond)
	}
	return pid
}

// endGroup ends what a hang or a panic has left running. It asks first, because a killed PostgreSQL leaves its shared memory behind.
func endGroup(leader int) {
	_ = syscall.Kill(-leader, syscall.SIGINT) // usually the group has ended
	for asked := time.Now(); syscall.Kill(-leader, 0) == nil && time.Since(asked) < 5*time.Second; {
		reap()
	}
	_ = syscall.Kill(-leader, syscall.SIGKILL)
	killOrphans()
}

// readEvents reads the output of go test -json to its end. It calls stop if the tests hang. Compiling may take any time.
func readEvents(events io.Reader, hang time.Duration, stop func()) (r result) {
	var silence *time.Timer
	var failedTest, complaint string
	passed, hung := false, false
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			break
		}
		var e struct{ Action, Test, Output, FailedBuild string }
		if json.Unmarshal(line, &e) != nil { // go's own standard error
			e.Action, e.Output = "build-output", string(line)
		}
		switch {
		case e.Action == "build-output":
			if complaint == "" && !strings.HasPrefix(e.Output, "#") {
				complaint = strings.TrimSpace(e.Output)
			}
		case e.Action == "start":
			r.built, silence = true, time.AfterFunc(hang, stop)
		case e.FailedBuild != "":
			r.built = false
		case e.Test == "":
			passed = passed || e.Action == "pass" || e.Action == "skip"
		case e.Action == "fail":
			failedTest = cmp.Or(failedTest, e.Test+" fails")
		case e.Action == "pass":
			r.passedAny = true
		case e.Action == "skip":
			r.skipped = append(r.skipped, e.Test)
		}
		if silence != nil && e.Action != "output" && !silence.Reset(hang) { // an endless loop may print
			hung = true
		}
	}
	hung = silence != nil && !silence.Stop() || hung
	switch {
	case !r.built:
		r.failure = "it does not build: " + complaint
	case passed:
	case hung:
		r.failure = cmp.Or(failedTest, fmt.Sprint("the tests hang for ", hang))
	default:
		r.failure = cmp.Or(failedTest, "the package fails outside its tests")
	}
	return r
}
