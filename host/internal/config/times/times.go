// Package times reads the times that people give to commands, and the times that the commands print.
package times

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config"
)

// Examples is for errors and help texts.
const Examples = `10m for so long ago, today, 09:00, 2026-01-31, or "2026-01-31 12:00"`

// Read reads a time. A text without a zone is in the zone of now. The error quotes the text.
func Read(text string, now time.Time) (time.Time, error) {
	words := strings.Join(strings.Fields(strings.Trim(text, ` "'`)), " ")
	if t, ok := readDated(strings.ToUpper(words), now); ok {
		return t, nil
	}
	if strings.EqualFold(words, "now") {
		return now, nil
	}
	words = strings.TrimSuffix(words, " ago")
	d, err := config.ParseDuration(words)
	switch hasUnit := strings.Trim(words, "+0123456789") != ""; { // 2026 would be seconds
	case err != nil || !hasUnit:
		return time.Time{}, fmt.Errorf("%.40q is not a time; write %s", text, Examples)
	case d <= 0:
		return time.Time{}, fmt.Errorf("%.40q must be more than 0; write %s", text, Examples)
	}
	return now.Add(-d), nil
}

var (
	// unix matches the seconds or milliseconds since 1970 of the years 2001 to 2096.
	unix = lazy.Regexp(`^@?([1-3]\d{9})(?:(\d{3})|\.(\d{1,9}))?$`)
	// dated matches a day, a time of day, or both, and then a zone. Go prints the name of the zone after its offset.
	dated = lazy.Regexp(`^(\d{4}-\d\d-\d\d|20\d{6}|TODAY|YESTERDAY)?[T ]?(\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?)? ?` +
		`(?:(Z|UTC|GMT)|([+-]\d\d):?(\d\d)?(?: [A-Z]+)?)?$`)
)

func readDated(text string, now time.Time) (time.Time, bool) {
	if m := unix.FindStringSubmatch(text); m != nil {
		return time.Unix(number(m[1]), number((m[2] + m[3] + "000000000")[:9])), true
	}
	m := dated.FindStringSubmatch(text)
	if m == nil || m[1]+m[2] == "" {
		return time.Time{}, false
	}
	day, clock, zone := strings.ReplaceAll(m[1], "-", ""), m[2], now.Location()
	if m[3] != "" {
		zone = time.UTC
	} else if m[4] != "" {
		offset, err := time.Parse("-0700", (m[4] + m[5] + "00")[:5])
		if err != nil {
			return time.Time{}, false
		}
		_, seconds := offset.Zone()
		zone = time.FixedZone("", seconds)
	}
	const dayLayout = "20060102"
	switch day {
	case "", "TODAY":
		day = now.In(zone).Format(dayLayout)
	case "YESTERDAY":
		day = now.In(zone).AddDate(0, 0, -1).Format(dayLayout)
	}
	layout := dayLayout + []string{" ", " 15:04", " 15:04:05"}[strings.Count(clock, ":")]
	t, err := time.ParseInLocation(layout, day+" "+clock, zone)
	return t, err == nil
}

// number reads digits that a pattern has matched.
func number(digits string) int64 {
	n, _ := strconv.ParseInt(digits, 10, 64)
	return n
}
