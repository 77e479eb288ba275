//go:build wasip1

package main

import guesthand "github.com/guesthand/guesthand/abi/guest/go"

func main() {}

//go:wasmexport handle
func handle() int64 {
	return guesthand.Run(func(m *guesthand.Message) error {
		_, err := m.Write([]byte(work(string(m.Payload()))))
		return err
	})
}
