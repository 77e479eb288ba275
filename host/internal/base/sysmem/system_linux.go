package sysmem

import (
	"math"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

func machineFree() uint64 {
	if kib, ok := field("/proc/meminfo", "MemAvailable:"); ok {
		return kib << 10
	}
	return math.MaxUint64
}

// softLimit returns a resource limit of the process, unless there is none.
func softLimit(resource int) (uint64, bool) {
	var l unix.Rlimit
	err := unix.Getrlimit(resource, &l)
	return l.Cur, err == nil && l.Cur != unix.RLIM_INFINITY
}

// addressSpace also covers the limit on data, which counts the writable part of the address space.
func addressSpace() Quota {
	q := noQuota
	for _, l := range []struct {
		resource   int
		used, name string
	}{{unix.RLIMIT_AS, "VmSize:", "ulimit -v, LimitAS"}, {unix.RLIMIT_DATA, "VmData:", "ulimit -d, LimitDATA"}} {
		if limit, ok := softLimit(l.resource); ok {
			kib, _ := field("/proc/self/status", l.used)
			q = q.tighter(l.name, limit, kib<<10)
		}
	}
	return q
}

// manyThreads is a limit above which counting a user's threads is not worth its time.
const manyThreads = 4096

func threadQuota() Quota {
	q := noQuota
	own, _ := field("/proc/self/status", "Threads:")
	if limit, ok := softLimit(unix.RLIMIT_NPROC); ok && limit <= manyThreads && !isRoot() {
		all := usersThreads()
		q = q.tighter("ulimit -u, LimitNPROC", limit, all-min(all, own))
	}
	for dir := range groups("pids") {
		q = groupThreads(q, dir, own)
	}
	return q
}

// groupThreads applies the limit of a control group to q. own is the number of this process's threads.
func groupThreads(q Quota, dir string, own uint64) Quota {
	limit, ok := number(path.Join(dir, "pids.max"))
	if !ok {
		return q
	}
	all, _ := number(path.Join(dir, "pids.current"))
	return q.tighter("pids.max, TasksMax, --pids-limit", limit, all-min(all, own))
}

// isRoot reports whether the process is exempt from RLIMIT_NPROC. The root of a user namespace is not.
func isRoot() bool {
	users, _ := os.ReadFile("/proc/self/uid_map") // a kernel without namespaces lacks it
	outside := append(strings.Fields(string(users)), "0", "0")[1]
	return os.Getuid() == 0 && outside == "0"
}

// usersThreads counts what RLIMIT_NPROC counts: the threads of this user in this user namespace. Processes end while
// it reads, so it skips what it cannot read.
func usersThreads() (n uint64) {
	namespace, _ := os.Readlink("/proc/self/ns/user")
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range processes {
		if other, _ := os.Readlink(dir + "/ns/user"); other != namespace {
			continue
		}
		if user, ok := field(dir+"/status", "Uid:"); ok && user == uint64(os.Getuid()) {
			threads, _ := field(dir+"/status", "Threads:")
			n += threads
		}
	}
	return n
}
