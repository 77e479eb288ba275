//go:build wasip1

// Witness is a handler that reports the start and the end of each run to config.url, so that a test can compare what
// ran with what the host counted. In between it does what its payload says:
//
//	ok         succeed
//	fail N     fail N times, then succeed
//	delay N    ask for a delay N times, then succeed
//	always     fail
//	permanent  fail permanently
package main

import (
	"errors"
	"fmt"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {} // required by the compiler, never called

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	if err := report(m, "start"); err != nil {
		return guesthand.Delay(err, time.Second)
	}
	time.Sleep(time.Duration(len(m.ID())*m.Attempt()) * time.Millisecond) // some runs are longer than others
	outcome, err := act(m)
	if err := report(m, outcome); err != nil {
		return guesthand.Delay(err, time.Second)
	}
	return err
}

func act(m *guesthand.Message) (string, error) {
	var what string
	var times int
	fmt.Sscan(string(m.Payload()), &what, &times) // most have no number
	failed := errors.New("as asked")
	switch {
	case what == "always", what == "fail" && m.Failures() < times:
		return "failure", failed
	case what == "permanent":
		return "failure", guesthand.Permanent(failed)
	case what == "delay" && m.Delays() < times:
		return "delay", guesthand.Delay(failed, time.Second)
	}
	return "success", nil
}

func report(m *guesthand.Message, event string) error {
	body := fmt.Sprintf("%s %s %d %d", m.ID(), event, m.Failures(), m.Stalls())
	r, err := guesthand.Fetch(guesthand.Request{Method: "POST", URL: guesthand.Config("url"), Body: []byte(body)})
	if err != nil {
		return err
	}
	return r.Err()
}
