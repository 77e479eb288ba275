//go:build ignore

package signal

import (
	"os"
	"syscall"
)

// loop does nothing, because in WebAssembly the original function waits for signals in a busy loop.
func loop() {}

// Stop replaces the original function, which would wait forever for the signal loop.
func Stop(c chan<- os.Signal) {
	handlers.Lock()
	defer handlers.Unlock()
	delete(handlers.m, c)
}

// GuesthandTerminate delivers SIGTERM to the program, or SIGINT if the program does not handle SIGTERM. It returns false if
// the program handles neither signal.
func GuesthandTerminate() bool {
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		if handlers.ref[s] > 0 {
			process(s)
			return true
		}
	}
	return false
}
