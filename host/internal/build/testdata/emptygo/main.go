//go:build wasip1

// A handler that does nothing.
package main

import guesthand "github.com/guesthand/guesthand/abi/guest/go"

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(func(*guesthand.Message) error { return nil }) }
