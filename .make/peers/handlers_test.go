package peers_test

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/hosttest"
)

// manyHandlers is the number of loaded handlers, idlePeriod the time for measuring the idle host.
const (
	manyHandlers = 1000
	idlePeriod   = 10 * time.Second
)

// handlersTable measures a host with a thousand different C handlers, at the start and when idle.
func handlersTable(t *testing.T, host *measuredHost, p *page) {
	if runtime.GOOS != "linux" {
		t.Skip("it reads /proc")
	}
	wasm, err := os.ReadFile(filepath.Join(hosttest.Root(), "abi", "guest", "conformance", "c.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "plugins"), 0o700); err != nil {
		t.Fatal(err)
	}
	for i := range manyHandlers {
		hosttest.Install(t, filepath.Join(dir, "plugins"), fmt.Sprintf("h%d", i), different(t, wasm, i))
	}
	config := filepath.Join(dir, "config.toml")
	if err := os.WriteFile(config, []byte("[brokers.b]\ndriver = \"embedded\"\n[queues.q]\nbroker = \"b\"\n[admin]\nlisten = \"none\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cold, _, _ := idleHost(t, host.binary, config, 0)
	warm, rss, cpu := idleHost(t, host.binary, config, idlePeriod)
	p.heading("A thousand handlers", fmt.Sprintf(`
%d different C handlers of %d KiB are in the plug-in directory of a host with an embedded broker. Each start is measured once.`, manyHandlers, len(wasm)>>10))
	p.table("what", "figure", "target")
	p.line("| first start, compiling all modules | %.1f s | |", cold.Seconds())
	p.line("| later starts, with cached modules | %.1f s | |", warm.Seconds())
	p.line("| memory when idle | %d MiB | |", rss>>20)
	p.line("| CPU when idle, one core | %.2f %% | under 1 %% |", cpu*100)
}

// different returns the module with another constant in its code. Modules that differ only in their data would share
// their compiled code.
func different(t *testing.T, wasm []byte, i int) []byte {
	t.Helper()
	const i32Const, retr = 0x41, 0x72746572 // the compiler stores the start of the word "retry" as a number
	instruction := func(n int) []byte { return binary.AppendUvarint([]byte{i32Const}, uint64(n)) }
	if bytes.Count(wasm, instruction(retr)) != 1 {
		t.Fatalf("the module does not have the constant %#x once", retr)
	}
	return bytes.Replace(wasm, instruction(retr), instruction(retr+i), 1)
}

// idleHost starts a host and returns the time until it had all handlers. If watch is not 0, it also returns the
// resident memory after that time, and the share of a core that the host used.
func idleHost(t *testing.T, binary, config string, watch time.Duration) (start time.Duration, rss int, cpu float64) {
	c := exec.Command(binary, "-c", config, "run")
	talk, err := c.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	ready := make(chan struct{}, 1)
	go func() {
		defer close(ended)
		loaded := 0 // the host calls itself ready before it has all handlers
		for r := bufio.NewScanner(talk); r.Scan(); {
			if !strings.Contains(r.Text(), `"msg":"plugin loaded"`) {
				continue
			}
			loaded++
			if loaded == manyHandlers {
				ready <- struct{}{}
			}
		}
	}()
	select {
	case <-ready:
	case <-ended:
		t.Fatal("the host ended")
	case <-time.After(5 * time.Minute):
		t.Error("the host was not ready within 5 minutes")
	}
	start = time.Since(began)
	if watch > 0 {
		time.Sleep(2 * time.Second) // what a start leaves to do
		before := cpuOf(t, c.Process.Pid)
		time.Sleep(watch)
		cpu = (cpuOf(t, c.Process.Pid) - before) / watch.Seconds()
		rss = residentOf(t, c.Process.Pid)
	}
	if err := c.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	<-ended
	if err := c.Wait(); err != nil {
		t.Error(err)
	}
	return start, rss, cpu
}

// cpuOf returns the CPU time of a process in seconds.
func cpuOf(t *testing.T, pid int) float64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	fields := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:]))
	ticks := 0.0
	for _, f := range fields[11:13] { // utime, stime
		n, err := strconv.ParseFloat(f, 64)
		if err != nil {
			t.Fatal(err)
		}
		ticks += n
	}
	return ticks / 100 // USER_HZ is 100 on every Linux that Go runs on
}

var residentLine = regexp.MustCompile(`VmRSS:\s+(\d+) kB`)

func residentOf(t *testing.T, pid int) int {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	m := residentLine.FindSubmatch(b)
	if m == nil {
		t.Fatal("no VmRSS")
	}
	kib, err := strconv.Atoi(string(m[1]))
	if err != nil {
		t.Fatal(err)
	}
	return kib << 10
}
