//go:build ignore

package signal

import (
	"os"
	"syscall"
)

// In WebAssembly, the original waits for signals in a busy loop.
func loop() {}

// The original waits for that loop.
func Stop(c chan<- os.Signal) {
	handlers.Lock()
	defer handlers.Unlock()
	delete(handlers.m, c)
}

// GuesthandTerminate delivers SIGTERM, or else SIGINT. It returns false if the program handles neither.
func GuesthandTerminate() bool {
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		if handlers.ref[s] > 0 {
			process(s)
			return true
		}
	}
	return false
}
