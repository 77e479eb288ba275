package tcp

import (
	"cmp"
	"net"

	"golang.org/x/sys/unix"
)

// sendQueue returns how many bytes the server has not acknowledged, and whether the connection is gone. A reset leaves
// that number as it was.
func sendQueue(c *net.TCPConn) (queued int64, reset bool, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, false, err
	}
	var n int
	closed := raw.Control(func(fd uintptr) {
		if n, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ); err != nil || n == 0 {
			return
		}
		var info *unix.TCPInfo
		if info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err != nil {
			return
		}
		if reset = info.State == unix.BPF_TCP_CLOSE; reset { // an acknowledgement may have come just before
			n, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
		}
	})
	return int64(n), reset, cmp.Or(closed, err)
}
