//go:build wasip1

// Gomany posts its payload to one of the servers in its configuration. `make bench` builds it.
package main

import (
	"math/rand/v2"
	"strconv"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	servers, err := strconv.Atoi(guesthand.Config("servers"))
	if err != nil {
		return err
	}
	url := guesthand.Config("url" + strconv.Itoa(rand.IntN(servers)))
	r, err := guesthand.Fetch(guesthand.Request{Method: "POST", URL: url, Body: m.Payload()})
	if err != nil {
		return err
	}
	return r.Err()
}
