//go:build wasip1

// Order asks a shop for one thing after another. It knows nothing of journals. Each request contains the time and a
// random number, so that a run that only looks like the one before it is noticed.
package main

import (
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Tests build the handler with other values.
var (
	version = "one"
	broken  = "nothing" // the step at which it crashes
)

func main() {} // required by the compiler, never called

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	order := string(m.Payload())
	for _, step := range strings.Split(guesthand.Config("steps"), " ") {
		if err := take(order, step); err != nil {
			return err
		}
	}
	return nil
}

// take takes a step: save, sleep=DURATION, await=DURATION, or the path of a request.
func take(order, step string) error {
	body := fmt.Sprintf("%s by %s at %s %s", order, version, time.Now().UTC().Format(time.RFC3339Nano), rand.Text())
	step, value, _ := strings.Cut(step, "=")
	d, _ := time.ParseDuration(value) // 0 for steps without one
	switch step {
	case broken:
		panic("a bug")
	case "sleep":
		time.Sleep(d)
		return nil
	case "await":
		next, err := guesthand.Await("approval/"+order, d)
		if err != nil {
			return err
		}
		return take(order, string(next))
	case "save":
		return guesthand.KVPut("order/"+order, []byte(body), time.Hour)
	}
	response, err := guesthand.Fetch(guesthand.Request{Method: "POST", URL: guesthand.Config("shop") + "/" + step, Body: []byte(body)})
	if err != nil {
		return err
	}
	guesthand.Logf(guesthand.LevelInfo, "%s: %s", step, response.Body)
	return response.Err()
}
