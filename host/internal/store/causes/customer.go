package causes

import (
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// maxCustomer is the most bytes of a customer's name.
const maxCustomer = 100

// CustomerAt returns a function that finds the customer of a dead letter. For "" the function is nil.
func CustomerAt(where limit.Key) func(drivers.DeadLetter) string {
	if where == "" {
		return nil
	}
	return func(l drivers.DeadLetter) string {
		return drivers.Abridge(where.Of(l.Headers, l.Payload), maxCustomer)
	}
}
