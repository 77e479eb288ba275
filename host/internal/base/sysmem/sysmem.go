// Package sysmem measures how much memory this process uses, and how much more it can get. It also knows the system's limits on
// address space and threads.
package sysmem

import (
	"bufio"
	"bytes"
	"fmt"
	"iter"
	"math"
	"os"
	"path"
	"runtime/metrics"
	"strconv"
	"strings"
)

// Free is how much memory this process, or a new one, can still get: according to the machine, to each of its control
// groups, and to the limit on address space. It is math.MaxUint64 if the system does not say.
func Free() uint64 {
	free := min(machineFree(), AddressSpace().Room)
	for dir := range groups("memory") {
		free = min(free, unifiedFree(dir), groupFree(dir, "memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"))
	}
	return free
}

// groups yields the folders of the process's control groups and of their parents: those of version 2, and those of one
// controller of version 1.
func groups(controller string) iter.Seq[string] {
	all, _ := os.ReadFile("/proc/self/cgroup") // only Linux has it
	return groupsIn(string(all), controller)
}

func groupsIn(list, controller string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for line := range strings.Lines(list) {
			parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
			if len(parts) != 3 || parts[1] != "" && parts[1] != controller {
				continue
			}
			for dir := path.Clean("/" + parts[2]); ; dir = path.Dir(dir) {
				if !yield(path.Join("/sys/fs/cgroup", parts[1], dir)) {
					return
				}
				if dir == "/" {
					break
				}
			}
		}
	}
}

// Limit returns the most memory that this process should use: the configured size, or if that is 0, what the process has now
// and three quarters of the free memory. It is math.MaxUint64 if neither is known. Under a limit on address space it is at most
// half of that space, because instances reserve much more than they use.
func Limit(configured uint64) uint64 {
	limit := configured
	if limit == 0 {
		if limit = Free(); limit != math.MaxUint64 {
			limit = Runtime() + limit/4*3
		}
	}
	if q := AddressSpace(); q.Name != "" {
		limit = min(limit, max(q.Room/2, HeapReserve))
	}
	return limit
}

// Part returns the nth part of a limit, as a number that sums and small multiples do not overflow.
func Part(limit uint64, n int) int { return int(min(limit/uint64(n), math.MaxInt/64)) }

// unifiedFree is groupFree for version 2. Above memory.high, the system slows a process down until it hardly moves.
func unifiedFree(dir string) uint64 {
	return min(groupFree(dir, "memory.max", "memory.current", "inactive_file"),
		groupFree(dir, "memory.high", "memory.current", "inactive_file"))
}

// Mappings is how many ranges of memory this process may map. It is math.MaxUint64 if the system does not say.
func Mappings() uint64 {
	if n, ok := number("/proc/sys/vm/max_map_count"); ok {
		return n
	}
	return math.MaxUint64
}

// groupFree is the memory that a control group has left. The group counts cached files as used, but the system
// drops them when memory is needed.
func groupFree(dir, limit, usage, cached string) uint64 {
	maximum, ok := number(path.Join(dir, limit))
	if !ok {
		return math.MaxUint64 // the group does not exist here, or its limit is "max"
	}
	used, _ := number(path.Join(dir, usage))
	files, _ := field(path.Join(dir, "memory.stat"), cached)
	used -= min(files, used)
	return maximum - min(used, maximum)
}

// Resident is the memory that this process uses, without mapped files. It is 0 if the system does not say.
func Resident() uint64 {
	own, _ := ResidentParts()
	return own
}

// ResidentParts returns Resident, and the memory of mapped files, such as the program and the images of modules.
func ResidentParts() (own, mapped uint64) {
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0, 0
	}
	var size, resident, shared uint64
	if _, err := fmt.Sscan(string(b), &size, &resident, &shared); err != nil {
		return 0, 0
	}
	page := uint64(os.Getpagesize())
	return (resident - min(shared, resident)) * page, shared * page
}

// Runtime returns the memory that the Go runtime has from the system, without what it has given back.
func Runtime() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}

func number(file string) (uint64, bool) {
	b, err := os.ReadFile(file)
	if err != nil {
		return 0, false
	}
	n, err := strconv.ParseUint(string(bytes.TrimSpace(b)), 10, 64)
	return n, err == nil
}

// field returns the number after a name, in a file of lines such as "MemFree: 123 kB".
func field(file, name string) (uint64, bool) {
	b, err := os.ReadFile(file)
	if err != nil {
		return 0, false
	}
	for s := bufio.NewScanner(bytes.NewReader(b)); s.Scan(); {
		if f := strings.Fields(s.Text()); len(f) >= 2 && f[0] == name {
			n, err := strconv.ParseUint(f[1], 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}
