package plugindir

import (
	"os"
	"syscall"
	"time"
)

// openFlags: without O_NONBLOCK, opening a pipe that replaced a module would wait for a writer.
const openFlags = os.O_RDONLY | syscall.O_NONBLOCK

func changeTime(fi os.FileInfo) time.Time {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return time.Time{}
	}
	return time.Unix(st.Ctimespec.Unix())
}
