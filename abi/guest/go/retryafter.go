package guesthand

import (
	"strconv"
	"time"
)

// ParseRetryAfter converts a Retry-After value to a duration, at most a year. The value is seconds, or a date, which
// counts from date. It returns 0 for other text. [Response.Err] does not need it: the host converts that header.
func ParseRetryAfter(value, date string) time.Duration {
	const year = 365 * 24 * 3600
	if seconds, err := strconv.ParseUint(value, 10, 64); err == nil {
		return time.Duration(min(seconds, year)) * time.Second
	}
	const layout = "Mon, 02 Jan 2006 15:04:05 GMT"
	until, err := time.Parse(layout, value)
	if err != nil {
		return 0
	}
	now, err := time.Parse(layout, date)
	if err != nil {
		return 0
	}
	return min(max(0, until.Sub(now)), year*time.Second)
}
