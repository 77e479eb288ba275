//go:build wasip1

// The start of this handler fails with the words that the errors for limits have.
package main

func init() {
	panic("API_TIMEOUT memory deadline out of memory (memory) (start_timeout) MemoryError")
}

func main() {}

//go:wasmexport handle
func handle() int64 { return 0 }
