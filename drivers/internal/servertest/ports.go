package servertest

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"testing"
)

// FreePort reserves a TCP port until the test ends.
func FreePort(t testing.TB) int {
	t.Helper()
	ports, release, err := FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return ports[0]
}

// FreeAddress is FreePort as a loopback address.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return loopback(FreePort(t))
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// FreePorts reserves n TCP ports until release is called. They stay free while a server starts or is down: no other
// test on this machine gets them, and outgoing connections use higher ports.
func FreePorts(n int) (ports []int, release func(), err error) {
	const first, last = 20000, 32000
	var locks []io.Closer
	release = func() {
		for _, l := range locks {
			_ = l.Close() // nothing was written
		}
	}
	for range 100 * n {
		port := first + rand.IntN(last-first)
		var lock io.Closer
		if lock, err = reserve(port); err != nil {
			continue
		}
		locks = append(locks, lock)
		ports = append(ports, port)
		if len(ports) == n {
			return ports, release, nil
		}
	}
	release()
	return nil, nil, fmt.Errorf("no %d free ports from %d to %d: %w", n, first, last, err)
}

// reserve uses the UDP port with the same number as a lock. All processes see it, and it ends with its process.
func reserve(port int) (io.Closer, error) {
	lock, err := net.ListenPacket("udp", loopback(port))
	if err != nil {
		return nil, err
	}
	// Listening would not do as a check: a child that is forked meanwhile keeps the socket open for a moment.
	if c, err := net.Dial("tcp", loopback(port)); err == nil {
		return nil, errors.Join(fmt.Errorf("another program listens on port %d", port), c.Close(), lock.Close())
	}
	return lock, nil
}
