package capability

import "github.com/guesthand/guesthand/abi"

// Refusal is something that a run was not allowed to do. The guest gets an error, and may catch it.
type Refusal struct {
	Class Class
	Why   string // the cause, and the key that changes it
}

// Class says which runs may still succeed after a Refusal. A strict run is one of code that was written for another
// worker, and so does not expect refusals.
type Class int

// The classes, from the mildest to the most severe.
const (
	NoAddress Class = iota + 1 // every run may, because addresses often come from customers
	NoGrant                    // a strict run may not
	OverLimit                  // a strict run may not, and its retry would reach the limit again
	Fatal                      // no run may
)

// RefusalOf returns the refusal that an error stands for, or the zero value. granted says whether the handler has the
// capability's Key. An error without a cause only answers a question, and is not a refusal.
func (k *Kind) RefusalOf(err error, granted bool) Refusal {
	_, why := k.Explain(err)
	switch code := k.Known(err).Code; {
	case why == "":
	case code == abi.ErrTooLarge:
		return Refusal{OverLimit, why}
	case code == abi.ErrNotGranted && granted && k.ListsAddresses:
		return Refusal{NoAddress, why}
	case code == abi.ErrNotGranted:
		return Refusal{NoGrant, why}
	}
	return Refusal{}
}
