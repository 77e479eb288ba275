package meter

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueryOfRefusesWhatItWouldIgnore(t *testing.T) {
	want := Query{Month: "last", By: "job"}
	if got, err := QueryOf(want.Values()); err != nil || got.Values().Encode() != want.Values().Encode() {
		t.Errorf("QueryOf(%v) = %+v, %v", want.Values(), got, err)
	}
	for text, values := range map[string]url.Values{`"costumer" is not a parameter`: {"costumer": {"acme"}}, "job: is given twice": {"job": {"a", "b"}}} {
		if _, err := QueryOf(values); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("QueryOf(%v): %v, want %s", values, err, text)
		}
	}
}

func TestPeriodsAreWidenedToTheSums(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(40*day + 90*time.Minute) // until 2000-02-10 01:30
		for _, tc := range []struct{ since, until, want string }{
			{"2000-02-09", "2000-02-09T12:00:00Z", "02-09 00:00 to 02-09 12:00, widened: false"},
			{"2000-02-09", "", "02-09 00:00 to 02-10 02:00, widened: false"},
			{"2000-02-09T00:00:00Z", "2000-02-09T23:59:59Z", "02-09 00:00 to 02-10 00:00, widened: true"},
			{"2000-02-09T01:30:00Z", "2000-02-10", "02-09 01:00 to 02-10 00:00, widened: true"},
			{"2000-01-01T00:00:00+01:00", "2000-02-01T00:00:00+01:00", "12-31 00:00 to 02-01 00:00, widened: true"},
			{"24h", "", "02-09 01:00 to 02-10 02:00, widened: true"},
			{"+90", "", "02-10 01:00 to 02-10 02:00, widened: true"},
		} {
			r, err := Read(t.Context(), Sources{}, Query{Since: tc.since, Until: tc.until})
			got := fmt.Sprintf("%s to %s, widened: %t", r.Since.Format("01-02 15:04"), r.Until.Format("01-02 15:04"), r.Widened)
			if err != nil || got != tc.want {
				t.Errorf("Read(since %q, until %q) = %s, %v; want %s", tc.since, tc.until, got, err, tc.want)
			}
		}
	})
}
