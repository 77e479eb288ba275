//go:build wasip1

// Shop is a handler for tests that repeat runs. It charges an order and then asks for a label and a receipt at the same
// time. Its requests contain what differs between runs: the time, random numbers and the order of a map.
package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	mrand "math/rand/v2"
	"sync"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// discountOver is the total from which an order costs less. Tests build a second version with a value for it.
var discountOver string

type order struct {
	Total int    `json:"total"`
	Card  string `json:"card"`
}

func main() {}

//go:wasmexport handle
func handle() int64 { return guesthand.Run(sell) }

func sell(m *guesthand.Message) error {
	var o order
	if err := m.JSON(&o); err != nil {
		return err
	}
	if o.Total == 0 {
		return guesthand.Permanent(errors.New("nothing to pay"))
	}
	var over int
	fmt.Sscan(discountOver, &over)
	if over > 0 && o.Total > over {
		o.Total -= 10
	}
	began := time.Now()
	charge := fmt.Sprintf(`{"total":%d,"card":%q,"at":%d,"nonce":%q,"dice":%d,"order":%q}`,
		o.Total, o.Card, began.UnixNano(), rand.Text(), mrand.IntN(1e9), mapOrder())
	server := guesthand.Config("server")
	if _, err := guesthand.Fetch(guesthand.Request{Method: "POST", URL: server + "/charge", Body: []byte(charge)}); err != nil {
		return err
	}
	time.Sleep(time.Millisecond)
	var wg sync.WaitGroup
	var arrived sync.Mutex
	answers := ""
	for _, path := range []string{"/label", "/receipt"} {
		wg.Go(func() {
			r, err := guesthand.Fetch(guesthand.Request{URL: server + path})
			if err != nil {
				return
			}
			arrived.Lock()
			defer arrived.Unlock()
			answers += string(r.Body)
		})
	}
	wg.Wait()
	if err := guesthand.KVPut("last", []byte(answers), 0); err != nil {
		return err
	}
	if err := guesthand.Send(guesthand.Outgoing{Queue: "mail", Job: "thanks", Payload: []byte(answers)}); err != nil {
		return err
	}
	return m.WriteJSON(map[string]any{"answers": answers, "took": time.Since(began)})
}

func mapOrder() (s string) {
	for k := range map[string]bool{"a": true, "b": true, "c": true, "d": true, "e": true, "f": true} {
		s += k
	}
	return s
}
