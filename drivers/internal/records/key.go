package records

import (
	"strconv"
	"strings"
)

// FormerKey returns the form in which the first version of guesthand stored a key: without the job. It returns ""
// if that form could be the drivers.Message.ScopedKey of another message, which must not be taken for a duplicate.
func FormerKey(key string) string {
	digits, rest, _ := strings.Cut(key, ":")
	if n, err := strconv.Atoi(digits); err == nil && n > 0 && n < len(rest)-1 && rest[n] == ':' {
		return ""
	}
	return key
}
