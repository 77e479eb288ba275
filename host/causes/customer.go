package causes

import (
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/limit"
)

const (
	maxCustomer = 100      // bytes of a customer's name
	maxPayload  = 64 << 10 // larger payloads are not searched
)

// CustomerAt returns a function that finds the customer of a dead letter. For "" the function is nil.
func CustomerAt(where limit.Key) func(drivers.DeadLetter) string {
	if where == "" {
		return nil
	}
	return func(l drivers.DeadLetter) string {
		if len(l.Payload) > maxPayload {
			l.Payload = nil
		}
		return drivers.Abridge(where.Of(l.Headers, l.Payload), maxCustomer)
	}
}
