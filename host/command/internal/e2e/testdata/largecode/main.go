//go:build wasip1

// Command largecode has several megabytes of code.
package main

import "net/http"

var get = http.Get

//go:wasmexport handle
func handle() int64 {
	if get == nil {
		return 1
	}
	return 0
}

func main() {}
