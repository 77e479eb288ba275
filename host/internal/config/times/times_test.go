package times_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config/times"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// now is 23:30 in UTC of the day before.
var now = time.Date(2026, 3, 1, 0, 30, 0, 0, time.FixedZone("CET", 3600))

func TestRead(t *testing.T) {
	for want, texts := range map[string][]string{
		"2026-01-30T23:00:00Z": {"2026-01-31", "20260131", " 2026-01-31\n"},
		"2026-01-31T11:00:00Z": {"2026-01-31 12:00", `"2026-01-31  12:00"`, "2026-01-31T12:00:00", "2026-01-31 11:00 UTC", "2026-01-31t11:00z",
			"2026-01-31T12:00:00+0100", "2026-01-31 12:00:00+01", "2026-01-31 16:30 +05:30", "2026-01-31 06:00:00 -0500 EST", "1769857200", "@1769857200"},
		"2026-01-31T11:00:00.204Z": {"2026-01-31 12:00:00.204", "2026-01-31T11:00:00.204000000Z", "1769857200204", "1769857200.204"},
		"2026-02-28T23:00:00Z":     {"today", "Today", "0:00"},
		"2026-02-27T23:00:00Z":     {"yesterday"},
		"2026-02-28T08:00:00Z":     {"yesterday 09:00", "08:00 UTC"},
		"2026-03-01T08:00:00Z":     {"09:00", "9:00:00"},
		"2026-02-28T22:30:00Z":     {"1h", "60m", "1 hour ago", "1h ago"},
		"2026-02-28T23:30:00Z":     {"now"},
	} {
		for _, text := range texts {
			read, err := times.Read(text, now)
			got := read.UTC().Format(time.RFC3339Nano)
			if got != want || err != nil {
				t.Errorf("Read(%q) = %s, %v; want %s", text, got, err, want)
			}
		}
	}
}

func TestReadRefuses(t *testing.T) {
	for _, text := range []string{"", "2026", "600", "20261301", "2026-02-30", "25:00", "31.01.2026", "01/02/2026", "12:00 CST", "+0100", "Z",
		"2026-01-31 12", "-5m", "0s", "17698572000", "1 month ago"} {
		if got, err := times.Read(text, now); err == nil || !strings.Contains(err.Error(), times.Examples) {
			t.Errorf("Read(%q) = %v, %v; want an error with examples", text, got, err)
		}
	}
}
