package records

import "github.com/guesthand/guesthand/host/internal/base/fields"

// Redactor returns a function that replaces the values of the named fields in a text. It also replaces the values that
// those fields have in a message, wherever they stand. The function does not change its argument.
func Redactor(names []string, payload []byte, headers map[string][]string) func([]byte) []byte {
	return fields.Redactor(names, payload, headers, nil)
}
