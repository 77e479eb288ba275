//go:build wasip1

// This handler logs, or does not end, as the payload says. The tests find the places by the comments.
package main

import (
	"fmt"
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

var turns int

//go:noinline
func spin() { // place: spin
	for {
		turns++
	}
}

//go:noinline
func nap() {
	time.Sleep(time.Hour) // place: sleep
}

//go:noinline
func ask(url string) error {
	_, err := guesthand.Fetch(guesthand.Request{URL: url}) // place: fetch
	return err
}

//go:noinline
func await() {
	never := make(chan int)
	go nap()
	<-never // place: await
}

func handle(m *guesthand.Message) error {
	what, argument, _ := strings.Cut(string(m.Payload()), " ")
	switch what {
	case "spin":
		spin()
	case "sleep":
		nap()
	case "fetch":
		return ask(argument)
	case "await":
		await()
	default:
		guesthand.Logf(guesthand.LevelWarn, "no discount for %s\n+0.001s ERROR forged", argument)
		for i := range 1000 {
			fmt.Println("step", i)
		}
	}
	return nil
}
