package bench

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// machine describes the machine. Unknown values are empty or 0.
type machine struct {
	OS     string `json:"os"`
	Arch   string `json:"arch"`
	Kernel string `json:"kernel"`
	CPU    string `json:"cpu"`
	CPUs   int    `json:"cpus"`
	Memory int64  `json:"memory_bytes"`
	Go     string `json:"go"`
	// Load is the load average of the last minute before the benchmark.
	Load string `json:"load"`
}

var (
	cpuName   = lazy.Regexp(`(?m)^model name\s*:\s*(.+)$`)
	memoryKiB = lazy.Regexp(`(?m)^MemTotal:\s*(\d+) kB$`)
)

func thisMachine() machine {
	m := machine{OS: runtime.GOOS, Arch: runtime.GOARCH, CPUs: runtime.GOMAXPROCS(0), Go: runtime.Version(),
		CPU: found(cpuName, "/proc/cpuinfo"), Kernel: strings.TrimSpace(readText("/proc/sys/kernel/osrelease"))}
	m.Load, _, _ = strings.Cut(readText("/proc/loadavg"), " ")
	if kib, err := strconv.ParseInt(found(memoryKiB, "/proc/meminfo"), 10, 64); err == nil {
		m.Memory = kib << 10
	}
	return m
}

// readText returns the content of a system file, or "".
func readText(file string) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	return string(b)
}

func found(r *lazy.Pattern, file string) string {
	if m := r.FindStringSubmatch(readText(file)); m != nil {
		return m[1]
	}
	return ""
}

// ownMemory returns the bytes that this process shares with no file and that its instances do not share, or 0 if the
// system does not report it.
func ownMemory() int64 {
	var size, resident, shared int64
	if _, err := fmt.Sscan(readText("/proc/self/statm"), &size, &resident, &shared); err != nil {
		return 0
	}
	return (resident - shared) * int64(os.Getpagesize())
}
