package sysmem

import (
	"math"
	"runtime"
	"sync"
)

// Go ends a process that cannot start a thread, and has no way to wait for one. So under a tight limit, each use of threads gets a share.
const (
	// ownThreads is for the runtime, and for the host's own waits in system calls, such as those for the disk.
	ownThreads = 12
	// otherThreads is for a compiler process with one processor, and for a command such as `guesthand status`.
	otherThreads = 14
	// threadsPerProcessor keeps most of the threads for runs on a large machine.
	threadsPerProcessor = 8
)

// Threads is how a host divides the threads that the system allows it.
type Threads struct {
	Quota
	// Tight is false if the limit, if any, leaves the host all the threads that it would take.
	Tight bool
	// Processors is the highest GOMAXPROCS, and Meters how many goroutines may have a thread to themselves.
	Processors, Meters int
	// Runs is how many instances may be at work. It is 0 if not even one seems to fit.
	Runs uint64
}

// ThreadShares returns the shares under the limit that held at the first call.
var ThreadShares = sync.OnceValue(func() Threads { return divide(threadQuota(), runtime.GOMAXPROCS(0), runtime.NumCPU()) })

func divide(q Quota, processors, cores int) Threads {
	// Any lock of the host can block thousands of runs at once, and Go ends a process that has 10,000 threads.
	t := Threads{Quota: q, Processors: processors, Meters: 128 + 2*cores, Runs: math.MaxUint64}
	const compilers = 2 // usually no more run at a time
	if q.Room >= uint64(ownThreads+t.Meters+processors+compilers*(otherThreads+processors)) {
		return t
	}
	left := max(0, int(q.Room)-ownThreads-otherThreads)
	t.Tight = true
	t.Processors = min(processors, max(1, int(q.Room)/threadsPerProcessor-1))
	left = max(0, left-t.Processors)
	t.Meters = min(t.Meters, max(1, left))
	t.Runs = uint64(left)
	return t
}

// FitProcessors lowers GOMAXPROCS to what the limit on threads allows. A program calls it before it starts any work.
func FitProcessors() {
	if t := ThreadShares(); t.Processors < runtime.GOMAXPROCS(0) {
		runtime.GOMAXPROCS(t.Processors)
	}
}
