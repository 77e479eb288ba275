package egress

import "time"

// SetDialPatience changes dialPatience until restore is called.
func SetDialPatience(d time.Duration) (restore func()) {
	before := dialPatience
	dialPatience = d
	return func() { dialPatience = before }
}
