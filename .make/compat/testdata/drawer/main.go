//go:build wasip1

// Drawer draws a number from a generator of its start, tells it to the witness, and returns it after a long sleep.
package main

import (
	"fmt"
	oldrand "math/rand"
	"math/rand/v2"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

var numbers interface{ Uint64() uint64 } = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))

func init() {
	if guesthand.Config("generator") == "old" {
		numbers = oldrand.New(oldrand.NewSource(rand.Int64()))
	}
}

func handle(m *guesthand.Message) error {
	drawn := fmt.Sprint(numbers.Uint64())
	for _, path := range []string{m.ID(), m.ID() + "/" + drawn} { // the first request shows a message that begins again
		if _, err := guesthand.Fetch(guesthand.Request{Method: "POST", URL: guesthand.Config("witness") + "/" + path}); err != nil {
			return err
		}
	}
	time.Sleep(time.Hour)
	_, err := m.WriteString(drawn)
	return err
}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func main() {}
