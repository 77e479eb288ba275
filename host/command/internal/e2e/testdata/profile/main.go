//go:build wasip1

// Command profile spends its time in known shares.
package main

import (
	"runtime"
	"sort"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

var numbers = make([]int, 1000)

func work(rounds int) {
	for range rounds {
		runtime.Gosched() // from here on, WebAssembly's own stack lacks the callers
		for i := range numbers {
			numbers[i] = i * 7919 % 1000
		}
		sort.Slice(numbers, func(a, b int) bool { return numbers[a] < numbers[b] })
	}
}

//go:noinline
func heavy() { work(120) }

//go:noinline
func light() { work(30) }

//go:noinline
func prepare() { work(30) }

func init() { prepare() }

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(*guesthand.Message) error {
	heavy()
	light()
	return nil
}

func main() {}
