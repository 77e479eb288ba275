//go:build wasip1

// Rolling charges an order, sleeps and ships it. order.ts and order.py do the same. Version two returns early for the orders
// of version one.
package main

import (
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

var (
	version = "one" // the test also builds it with another one
	plan    = guesthand.Config("plan")
)

func main() {} // required by the compiler, never called

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	order := string(m.Payload())
	if version != "one" && strings.HasPrefix(order, "old") {
		return nil
	}
	if err := post("charge", order); err != nil {
		return err
	}
	time.Sleep(72 * time.Hour)
	return post("ship", order)
}

func post(step, order string) error {
	response, err := guesthand.Fetch(guesthand.Request{Method: "POST", Body: []byte(order + " " + version + " " + plan),
		URL: guesthand.Config("shop") + "/" + step + "?key=" + guesthand.Secret("KEY")})
	if err != nil {
		return err
	}
	return response.Err()
}
