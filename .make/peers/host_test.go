package peers_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/guesthand/guesthand/host/hosttest"
)

// measuredHost runs guesthand bench, which measures a host in a separate process.
type measuredHost struct {
	t      testing.TB
	binary string
	dir    string
	root   string // of the sources
}

// report has the fields of bench --json that the tables need.
type report struct {
	Drain struct {
		Seconds   float64 `json:"seconds"`
		PerSecond float64 `json:"per_second"`
		CPU       float64 `json:"cpu_us"`
		Allocs    float64 `json:"allocs"`
		Memory    float64 `json:"memory_bytes"`
	} `json:"drain"`
	Latency struct {
		Start struct {
			P50 float64 `json:"p50"`
			P99 float64 `json:"p99"`
		} `json:"enqueue_to_start_ms"`
	} `json:"latency"`
	Machine struct {
		CPU    string  `json:"cpu"`
		CPUs   int     `json:"cpus"`
		Memory float64 `json:"memory_bytes"`
		Kernel string  `json:"kernel"`
		Go     string  `json:"go"`
		OS     string  `json:"os"`
		Arch   string  `json:"arch"`
		Load   string  `json:"load"`
	} `json:"machine"`
}

func newHost(t testing.TB) *measuredHost {
	t.Helper()
	h := &measuredHost{t: t, dir: t.TempDir(), root: hosttest.Root()}
	h.binary = filepath.Join(h.dir, "guesthand")
	c := exec.Command("go", "build", "-o", h.binary, "./cmd/guesthand")
	c.Dir = hosttest.Root()
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	if text, err := c.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, text)
	}
	return h
}

// write creates a file next to the command and returns its path.
func (h *measuredHost) write(name string, content []byte) string {
	h.t.Helper()
	path := filepath.Join(h.dir, name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		h.t.Fatal(err)
	}
	return path
}

// configure writes a configuration with the queue q on a broker.
func (h *measuredHost) configure(name, broker string) string {
	return h.write(name+".toml", []byte(broker+"[queues.q]\nbroker = \"b\"\nlease = \"75s\"\n"))
}

// bench runs guesthand bench.
func (h *measuredHost) bench(count int, args ...string) report {
	h.t.Helper()
	c := exec.Command(h.binary, append([]string{"bench", "--json", "--count", strconv.Itoa(count)}, args...)...)
	c.Dir = h.dir
	c.Env = append(os.Environ(), "GUESTHAND_CONFIG=")
	var out, stderr bytes.Buffer
	c.Stdout, c.Stderr = &out, &stderr
	if err := c.Run(); err != nil {
		h.t.Fatalf("guesthand bench %v: %v\n%s", args, err, stderr.String())
	}
	var r report
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		h.t.Fatal(err)
	}
	return r
}

// drains returns a measurement of messages a second. It appends the CPU time for each message to cpu.
func (h *measuredHost) drains(cpu *[]float64, count int, args ...string) func() float64 {
	return func() float64 {
		r := h.bench(count, append(args, "--rate", "0")...)
		*cpu = append(*cpu, r.Drain.CPU)
		return r.Drain.PerSecond
	}
}

// machineLine describes the machine.
func machineLine(r report, when string) string {
	m := r.Machine
	return fmt.Sprintf("%s, %d CPUs, %.0f GiB, %s %s, %s/%s, %s, load average %s before; %s.", m.CPU, m.CPUs, m.Memory/(1<<30), "kernel", m.Kernel, m.OS, m.Arch, m.Go, m.Load, when)
}
