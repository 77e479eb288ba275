//go:build unix

package compile

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// lowerPriority makes this process yield to the host. It gets the processor time that others leave, and is
// killed first if the machine or container runs out of memory. Errors are ignored: some systems do not allow
// this.
func lowerPriority() {
	// With its own process group, the priority applies to all threads, and Ctrl-C reaches only the host.
	_ = unix.Setpgid(0, 0)
	_ = unix.Setpriority(unix.PRIO_PGRP, 0, 5)
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)
}

// ProcessorTime is the processor time that this process has used.
func ProcessorTime() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
