//go:build wasip1

// Charge is the example in docs/handlers/stored-values.md. It charges an order once, even if there are several messages for it, and
// each is delivered several times. The payload is the order's number, and config.url is the address of the
// payment service. It logs each step, so that the test can kill its host there.
package main

import (
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// keep is longer than any message for an order can stay in the queue.
const keep = 30 * 24 * time.Hour

func main() {} // required by the compiler, never called

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	order := string(m.Payload())
	claim := "charge/" + order
	// The first run for the order chooses the idempotency key. All other runs use the same key.
	key := m.ID()
	created, err := guesthand.KVCreate(claim, []byte("key "+key), keep)
	if err != nil {
		return err
	}
	if created {
		step("claimed %s %s", order, key)
	} else {
		value, err := guesthand.KVGet(claim)
		if err != nil {
			return err // the value has just expired, or the broker is away
		}
		if strings.HasPrefix(string(value), "done ") {
			return nil
		}
		key = strings.TrimPrefix(string(value), "key ")
	}
	// An earlier run may have charged the order already. The service recognizes the key, does not charge again,
	// and repeats its first answer.
	response, err := guesthand.Fetch(guesthand.Request{
		Method: "POST", URL: guesthand.Config("url"), Body: []byte(order),
		Header: map[string]string{"Idempotency-Key": key},
	})
	if err == nil {
		err = response.Err()
	}
	if err != nil {
		return err
	}
	step("charged %s %s", order, key)
	err = guesthand.KVPut(claim, []byte("done "+key), keep)
	step("recorded %s %s", order, key)
	return err
}

// step logs a step and then waits a moment, in which the test can kill the host.
func step(format string, args ...any) {
	guesthand.Logf(guesthand.LevelInfo, format, args...)
	time.Sleep(3 * time.Millisecond)
}
