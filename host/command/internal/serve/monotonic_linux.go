package serve

import (
	"time"

	"golang.org/x/sys/unix"
)

// monotonic returns CLOCK_MONOTONIC. systemd needs it to order the messages about a reload.
func monotonic() time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) != nil { // never, on Linux
		return 0
	}
	return time.Duration(t.Nano())
}
