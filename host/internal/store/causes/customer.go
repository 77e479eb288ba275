package causes

import (
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// MaxCustomer is the most bytes of a customer's name.
const MaxCustomer = 100

// CustomerAt returns a function that finds the customer of a dead letter. For "" the function is nil.
func CustomerAt(where limit.Key) func(drivers.DeadLetter) string {
	if where == "" {
		return nil
	}
	return func(l drivers.DeadLetter) string {
		return drivers.Abridge(where.Of(l.Headers, l.Payload), MaxCustomer)
	}
}

// HasOthersThan reports whether some letters of a cause are known to belong to another customer.
func HasOthersThan(c Cause, customer string) bool {
	return slices.ContainsFunc(c.Customers, func(one Customer) bool { return one.Name != customer })
}
