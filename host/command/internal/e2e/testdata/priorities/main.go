//go:build wasip1

// The handler sends a message with the priority in its payload.
package main

import guesthand "github.com/guesthand/guesthand/abi/guest/go"

//go:wasmexport handle
func handle() int64 {
	return guesthand.Run(func(m *guesthand.Message) error {
		return guesthand.Send(guesthand.Outgoing{Queue: "held", Job: "puppet", Payload: []byte("0"), Priority: guesthand.Priority(m.Payload())})
	})
}

func main() {}
