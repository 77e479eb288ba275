// Package stored recognises data that a newer guesthand has written, so that a host neither misreads nor overwrites it.
// docs/reference/compatibility.md lists the formats.
package stored

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// NewerError says that something has a format that this host does not know yet.
type NewerError struct {
	What          string // such as "the journal"
	Format, Known int
}

func (e *NewerError) Error() string {
	return fmt.Sprintf("%s has format %d, and this guesthand reads up to format %d: use a newer guesthand", e.What, e.Format, e.Known)
}

// Check returns a *NewerError if a value has a format above known. It is for values whose first format has no number.
// Every later format of these is a JSON object with its number in "format". So any other value has format 1, and it is
// left to the caller to find damage.
func Check(what string, value []byte, known int) error {
	if !bytes.Contains(value, []byte(`"format"`)) {
		return nil
	}
	var head struct {
		Format int `json:"format"`
	}
	if json.Unmarshal(value, &head) == nil && head.Format > known {
		return &NewerError{What: what, Format: head.Format, Known: known}
	}
	return nil
}
