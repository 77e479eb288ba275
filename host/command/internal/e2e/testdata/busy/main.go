//go:build wasip1

// Busy is a handler that waits, and then computes.
package main

import (
	"fmt"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 {
	return guesthand.Run(func(m *guesthand.Message) error {
		time.Sleep(20 * time.Millisecond)
		sum := 0
		for i := range 1_000_000 {
			sum += i % 7
		}
		_, err := m.WriteString(fmt.Sprint(sum))
		return err
	})
}
