//go:build wasip1

// Gotimer is gopost with a timeout of its own. `make bench` builds it.
package main

import (
	"context"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	r, err := guesthand.FetchContext(ctx, guesthand.Request{Method: "POST", URL: guesthand.Config("url"), Body: m.Payload()})
	if err != nil {
		return err
	}
	return r.Err()
}
