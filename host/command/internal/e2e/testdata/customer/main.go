//go:build wasip1

// Customer is the handler of a plan's customer. It posts the id of its message and its secret to its server, and logs the secret. The payload
// "fail" also puts the secret into an error. customer.js and customer.py do the same.
package main

import (
	"errors"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	secret := guesthand.Secret("API_KEY")
	guesthand.Logf(guesthand.LevelWarn, "using %s", secret)
	if string(m.Payload()) == "fail" {
		return guesthand.Permanent(errors.New("refused " + secret))
	}
	response, err := guesthand.Fetch(guesthand.Request{Method: "POST", URL: guesthand.Config("url"), Body: []byte(m.ID() + " " + secret)})
	if err != nil {
		return err
	}
	return response.Err()
}
