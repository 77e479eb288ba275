package drivers_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// never is the latest time that a message can wait for.
var never = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

func TestParseTime(t *testing.T) {
	six := time.Date(2026, 12, 24, 18, 0, 0, 0, time.UTC)
	for s, want := range map[string]time.Time{
		"2026-12-24T18:00:00Z":             six,
		"2026-12-24T19:00:00+01:00":        six,
		"2026-12-24T19:00:00+0100":         six,
		"2026-12-24T19:00:00+01":           six,
		"2026-12-24T12:30:00.000-05:30":    six,
		"2026-12-24T18:00:00":              six,
		"2026-12-24 18:00:00":              six,
		"2026-12-24 18:00:00Z":             six,
		"2026-12-24 18:00:00+00":           six,
		"2026-12-24 18:00:00.5+00:00":      six.Add(500 * time.Millisecond),
		"2026-12-24T18:00:00,25Z":          six.Add(250 * time.Millisecond),
		"2026-12-24t18:00:00z":             six,
		"2026-12-24T18:00Z":                six,
		" 2026-12-24T18:00:00Z ":           six,
		"20261224T180000Z":                 six,
		"20261224T190000+0100":             six,
		"20261224180000":                   six,
		"202612241800":                     six,
		"2026-12-24":                       six.Add(-18 * time.Hour),
		"Thu, 24 Dec 2026 18:00:00 UTC":    six,
		"Fri, 4 Dec 2026 18:00:00 GMT":     six.AddDate(0, 0, -20),
		"Thu, 24 Dec 2026 18:00:00 GMT":    six,
		"Thu, 24 Dec 2026 19:00:00 +0100":  six,
		"Thursday, 24-Dec-26 18:00:00 GMT": six,
		"Thu Dec 24 18:00:00 2026":         six,
		"Thu Dec 24 18:00:00 UTC 2026":     six,
		"Thu Dec 24 2026 19:00:00 GMT+0100 (Central European Standard Time)": six,
		"2026-12-24 18:00:00 UTC":                  six,
		"2026-12-24 19:00:00 +0100 CET m=+0.00001": six,
		"1798135200":                  six,
		"1798135200.5":                six.Add(500 * time.Millisecond),
		"1.7981352e9":                 six,
		"1798135200000":               six,
		"1798135200000000":            six,
		"1798135200000000000":         six,
		"0":                           time.Unix(0, 0),
		"":                            {},
		"1066-10-14T09:00:00Z":        time.Unix(0, 0),
		"0001-01-01T00:00:00Z":        {},
		"9999-12-31T23:59:59Z":        never,
		"9999-12-31T23:59:59.9999999": never,
		"2262-04-12T00:00:00Z":        never,
		"253402300799":                never,
		"253402300799000":             never,
		"9223372036854775807":         never,
	} {
		got, err := drivers.ParseTime(s)
		if err != nil || !got.Equal(want) {
			t.Errorf("%q is %s, %v; want %s", s, got, err, want)
		}
	}
	for _, s := range []string{"tomorrow", "30", "3600", "30s", "-1", "1e400", "NaN", "inf", "2026-13-01T00:00:00Z",
		"Thu, 24 Dec 2026 18:00:00 CET", "24.12.2026 18:00", "12/24/2026", "null", strings.Repeat("9", 100000)} {
		if got, err := drivers.ParseTime(s); err == nil {
			t.Errorf("%.100q is %s, want an error", s, got)
		} else if text := err.Error(); !strings.Contains(text, "write 2026-12-24T18:00:00Z") || len(text) > 200 {
			t.Errorf("%.100q: %s", s, text)
		}
	}
}

func TestOutgoing(t *testing.T) {
	long := strings.Repeat("x", drivers.MaxName)
	for name, tt := range map[string]struct {
		m    drivers.Message
		want string // in the error; "": none
	}{
		"plain":          {m: drivers.Message{Job: "job"}},
		"as long as may": {m: drivers.Message{ID: long, Job: long, Key: long}},
		"no job":         {m: drivers.Message{}, want: "needs a job"},
		"id":             {m: drivers.Message{Job: "job", ID: long + "x"}, want: "id of 256 bytes, at most 255"},
		"job":            {m: drivers.Message{Job: long + "x"}, want: "job of 256 bytes"},
		"key":            {m: drivers.Message{Job: "job", Key: long + "x"}, want: "key of 256 bytes"},
		"key in header":  {m: drivers.Message{Job: "job", Headers: drivers.Header{"guesthand-key": {long + "x"}}}, want: "key of 256 bytes"},
		"header's name":  {m: drivers.Message{Job: "job", Headers: drivers.Header{long + "x": {"v"}}}, want: "at most 255"},
		"headers": {m: drivers.Message{Job: "job", Headers: drivers.Header{"X": {strings.Repeat("x", 64<<10)}}},
			want: "headers of"},
		"not before": {m: drivers.Message{Job: "job", Headers: drivers.Header{"guesthand-not-before": {"tomorrow"}}},
			want: `header guesthand-not-before: "tomorrow" is not a time`},
		"attempts": {m: drivers.Message{Job: "job", Headers: drivers.Header{abi.HeaderMaxAttempts: {"three"}}},
			want: `header Guesthand-Max-Attempts: "three" is not a number of runs`},
		"delays": {m: drivers.Message{Job: "job", Headers: drivers.Header{abi.HeaderMaxDelays: {"-1"}}}, want: `"-1" is not a number`},
	} {
		_, err := tt.m.Outgoing("new")
		if tt.want == "" && err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if tt.want != "" && (!errors.Is(err, drivers.ErrInvalid) || !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: %v, want %q", name, err, tt.want)
		}
	}
}

// Of several headers that cannot be understood, the error always names the same one.
func TestSteeringErrorIsStable(t *testing.T) {
	h := drivers.Header{abi.HeaderNotBefore: {"tomorrow"}, abi.HeaderMaxAttempts: {"three"}, abi.HeaderMaxDelays: {"four"}}
	for range 100 {
		d := drivers.Delivery{Headers: h}
		if d.Steer(); !strings.HasPrefix(d.Broken, "header Guesthand-Max-Attempts") {
			t.Fatal(d.Broken)
		}
	}
}

// If a field is empty, Outgoing uses the header.
func TestOutgoingReadsHeaders(t *testing.T) {
	h := drivers.Header{"Ce-Id": {"event"}, "Guesthand-Key": {"k"}, "Guesthand-Not-Before": {"9999-12-31T23:59:59Z"}}
	m, err := drivers.Message{Job: "job", Headers: h}.Outgoing("new")
	if err != nil || m.ID != "event" || m.Key != "k" || !m.NotBefore.Equal(never) {
		t.Errorf("%+v, %v", m, err)
	}
	if v, _ := m.Headers.Get(abi.HeaderNotBefore); v != "2200-01-01T00:00:00Z" || len(h) != 3 {
		t.Errorf("headers %q, of the caller %q", m.Headers, h)
	}
	if m, err := (drivers.Message{ID: "own", Job: "job", Headers: h}).Outgoing("new"); err != nil || m.ID != "own" {
		t.Errorf("id %q, %v", m.ID, err)
	}
}

func TestScopedKey(t *testing.T) {
	a, b := drivers.Message{Job: "a:b", Key: "c"}, drivers.Message{Job: "a", Key: "b:c"}
	if a.ScopedKey() == b.ScopedKey() {
		t.Errorf("two messages have the key %q", a.ScopedKey())
	}
}

func TestShorten(t *testing.T) {
	long := strings.Repeat("ü", 30000)
	a, b := drivers.Shorten(long+"a"), drivers.Shorten(long+"b")
	if a == b || len(a) > drivers.MaxName || len(a) < drivers.MaxName-2 || a != drivers.Shorten(long+"a") {
		t.Errorf("%q and %q", a, b)
	}
	if fits := strings.Repeat("x", drivers.MaxName); drivers.Shorten(fits) != fits {
		t.Error("shortened a name that fits")
	}
}

func TestCountsStayWithinBounds(t *testing.T) {
	for v, want := range map[string]int{"3": 3, "9223372036854775807": drivers.MaxCount, "99999999999999999999999": drivers.MaxCount,
		"-5": 0, "x": 0, "": 0} {
		if got := (drivers.Header{abi.HeaderPrior: {v}}).Count(abi.HeaderPrior); got != want {
			t.Errorf("%q counts %d, want %d", v, got, want)
		}
	}
	const maximum = int(^uint(0) >> 1)
	got := drivers.Tally{Failures: maximum, Delays: -maximum, Prior: maximum}.Bounded()
	if want := (drivers.Tally{Failures: drivers.MaxCount, Prior: drivers.MaxCount}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}
