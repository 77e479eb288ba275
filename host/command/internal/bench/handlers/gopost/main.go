//go:build wasip1

// Gopost is post.wat in Go: it posts its payload to the URL in its configuration. `make bench` builds it.
package main

import guesthand "github.com/guesthand/guesthand/abi/guest/go"

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	r, err := guesthand.Fetch(guesthand.Request{Method: "POST", URL: guesthand.Config("url"), Body: m.Payload()})
	if err != nil {
		return err
	}
	return r.Err()
}
