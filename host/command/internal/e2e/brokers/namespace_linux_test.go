package brokers_test

import (
	"errors"
	"net"
	"os"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// listenIn listens in a network namespace.
func listenIn(namespace, address string) (l net.Listener, err error) {
	f, err := os.Open("/var/run/netns/" + namespace)
	if err != nil {
		return nil, err
	}
	var inside sync.WaitGroup
	inside.Go(func() {
		runtime.LockOSThread() // and never unlocked, so that no other goroutine gets a thread in that namespace
		if err = unix.Setns(int(f.Fd()), unix.CLONE_NEWNET); err == nil {
			l, err = net.Listen("tcp", address)
		}
	})
	inside.Wait()
	return l, errors.Join(err, f.Close())
}
