//go:build wasip1

// This handler sends one message at once and one with the run's success. Its first run then fails.
package main

import (
	"errors"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {} // required by the compiler, never called

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	return errors.Join(
		guesthand.Send(guesthand.Outgoing{Queue: "later", Job: "j"}),
		guesthand.SendNow(guesthand.Outgoing{Queue: string(m.Payload()), Job: "j"}),
		firstRunFails(m))
}

func firstRunFails(m *guesthand.Message) error {
	if m.Attempt() == 1 {
		return errors.New("the first run fails")
	}
	return nil
}
