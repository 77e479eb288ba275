//go:build wasip1

// Gohttp is gopost with an http.Client, as most client libraries use it. `make bench` builds it.
package main

import (
	"bytes"
	"fmt"
	"net/http"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guesthttp"
)

var client = http.Client{Timeout: 20 * time.Second}

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	r, err := client.Post(guesthand.Config("url"), "application/octet-stream", bytes.NewReader(m.Payload()))
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if r.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("status %d", r.StatusCode)
	}
	return nil
}
