package web

import (
	"math"
	"net/http"
	"net/mail"
	"strconv"
	"strings"
	"time"
)

const (
	// maxRetryAfter is the longest wait that a server can ask for. A longer one is probably a mistake, and
	// would block the message.
	maxRetryAfter = 24 * time.Hour
	// firstUnixTime separates seconds from Unix times, which some servers send instead.
	firstUnixTime = 1_000_000_000
)

// retryAfterInSeconds rewrites a response's Retry-After as whole seconds from now, so that guests need not
// parse dates. A value that is neither a number nor a date is removed.
func retryAfterInSeconds(h http.Header, now time.Time) {
	value := strings.TrimSpace(h.Get("Retry-After"))
	if value == "" {
		return
	}
	if date, err := http.ParseTime(h.Get("Date")); err == nil {
		now = date // the server's clock may differ from this one
	}
	seconds, ok := retryAfter(value, now)
	if !ok {
		h.Del("Retry-After")
		return
	}
	seconds = math.Ceil(min(max(seconds, 0), maxRetryAfter.Seconds()))
	h.Set("Retry-After", strconv.Itoa(int(seconds)))
}

// retryAfter reads a number, or a date in any form that servers use (RFC 9110, 10.2.3, and others).
func retryAfter(value string, now time.Time) (seconds float64, ok bool) {
	if strings.Trim(value, "0123456789.") == "" {
		seconds, err := strconv.ParseFloat(value, 64)
		if seconds >= firstUnixTime {
			for range 3 { // it may be in milliseconds, microseconds or nanoseconds
				if seconds >= 1000*firstUnixTime {
					seconds /= 1000
				}
			}
			seconds -= float64(now.Unix())
		}
		return seconds, err == nil || math.IsInf(seconds, 1)
	}
	until, err := http.ParseTime(value)
	if err != nil {
		until, err = mail.ParseDate(value)
	}
	if err != nil {
		until, err = time.Parse(time.RFC3339, value)
	}
	return until.Sub(now).Seconds(), err == nil
}
