package peers_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// raceWorker is a running worker with its child processes.
type raceWorker struct {
	t     *testing.T
	pid   int
	log   string // the file
	ended chan error
}

const racePatience = 3 * time.Minute

func startRaceWorker(t *testing.T, c *exec.Cmd) *raceWorker {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	c.Stdout, c.Stderr = log, log
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	w := &raceWorker{t: t, pid: c.Process.Pid, log: log.Name(), ended: make(chan error, 1)}
	go func() { w.ended <- c.Wait() }()
	t.Cleanup(func() {
		if len(w.ended) == 0 {
			for _, pid := range w.processes() {
				w.signal(pid, syscall.SIGKILL)
			}
		}
	})
	return w
}

func (w *raceWorker) signal(pid int, s syscall.Signal) {
	if err := syscall.Kill(pid, s); err != nil && !errors.Is(err, syscall.ESRCH) {
		w.t.Error(err)
	}
}

// stop lets the worker finish the jobs that it has begun.
func (w *raceWorker) stop() {
	w.signal(w.pid, syscall.SIGTERM)
	w.await("its end", func() bool { return len(w.ended) > 0 })
}

// failedJob matches the log of any worker. None of them logs a success.
var failedJob = regexp.MustCompile(`ERROR|"outcome":`)

func (w *raceWorker) await(what string, done func() bool) {
	for began := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		hopeless := len(w.ended) > 0 || w.t.Failed() || time.Since(began) > racePatience
		if output := w.read(w.log); failedJob.MatchString(output) {
			w.t.Fatalf("a job has failed:\n%.5000s", output)
		}
		if done() {
			return
		}
		if hopeless {
			w.t.Fatalf("gave up waiting for %s; the worker says:\n%.5000s", what, w.read(w.log))
		}
	}
}

func (w *raceWorker) read(file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		w.t.Fatal(err)
	}
	return string(text)
}

func (w *raceWorker) processes() []int {
	all := []int{w.pid}
	files, _ := filepath.Glob("/proc/[0-9]*/status") // the pattern is valid
	for _, file := range files {
		status, err := os.ReadFile(file) // another process may have ended
		if err == nil && strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", w.pid)) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			all = append(all, pid)
		}
	}
	return all
}

// cpu returns seconds.
func (w *raceWorker) cpu() (sum float64) {
	for _, pid := range w.processes() {
		sum += cpuOf(w.t, pid)
	}
	return sum
}

var proportionalLine = regexp.MustCompile(`\nPss:\s+(\d+) kB`)

// memory returns MiB. A page that several processes or instances share counts once.
func (w *raceWorker) memory() (sum float64) {
	for _, pid := range w.processes() {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
		if ended := errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH); err != nil && (!ended || pid == w.pid) {
			w.t.Fatal(err) // but a child, such as the compiler, may end at any time
		}
		if m := proportionalLine.FindStringSubmatch(string(text)); m != nil {
			kib, _ := strconv.Atoi(m[1]) // it has only digits
			sum += float64(kib) / 1024
		}
	}
	return sum
}

// cpuOf returns the CPU time of a process in seconds.
func cpuOf(t *testing.T, pid int) float64 {
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil { // Linux's number for the clock of a process, as from clock_getcpuclockid
		t.Fatal(err)
	}
	return float64(used.Nano()) / 1e9
}
