package cpu

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"time"
)

// Go looks for network events when a processor has nothing to do, and otherwise only every 10 ms. A guest that merely yields
// is runnable again at once. So while guests compute on all processors, each answer of a broker would be up to 10 ms late.

// promptYield is the duration of a yield below which no other goroutine can have wanted the processor.
const promptYield = 50 * time.Microsecond

// networkYield lets a goroutine wait until Go has looked for network events. It does so by waiting for a pipe that it
// has just written to. The zero value opens the pipe when it is first needed.
type networkYield struct {
	mu          sync.Mutex
	read, write *os.File
	unusable    bool // the pipe is closed, or this system cannot wait for pipes
}

// yield lets other goroutines run, including the goroutines whose network events have arrived.
func (n *networkYield) yield() {
	began := time.Now()
	runtime.Gosched()
	// Busy goroutines could delay the look at the network, and with it the caller, for many time slices.
	if time.Since(began) > promptYield || !n.mu.TryLock() {
		return
	}
	defer n.mu.Unlock()
	if !n.unusable {
		n.unusable = n.awaitPoll() != nil // without the pipe, only the network's events come later
	}
}

func (n *networkYield) awaitPoll() (err error) {
	if runtime.GOOS == "windows" {
		return errors.ErrUnsupported
	}
	if n.read == nil {
		if n.read, n.write, err = os.Pipe(); err != nil {
			return err
		}
	}
	conn, err := n.read.SyscallConn()
	if err != nil {
		return err
	}
	var signal [1]byte
	var writeErr error
	written := false
	err = conn.Read(func(uintptr) (done bool) {
		if written {
			return true
		}
		written = true
		_, writeErr = n.write.Write(signal[:])
		return writeErr != nil
	})
	if err = errors.Join(err, writeErr); err != nil {
		return err
	}
	_, err = n.read.Read(signal[:])
	return err
}

func (n *networkYield) close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.unusable = true
	if n.read == nil {
		return nil
	}
	err := errors.Join(n.read.Close(), n.write.Close())
	n.read = nil
	return err
}
