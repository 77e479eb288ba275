//go:build !linux

package tcp

import "net"

// sendQueue counts all bytes as acknowledged, because only Linux still tells their number after a reset.
func sendQueue(*net.TCPConn) (queued int64, reset bool, err error) { return 0, false, nil }
