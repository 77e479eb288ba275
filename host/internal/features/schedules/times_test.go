package schedules

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// firstTimes returns the text and the first three times from 2029 on.
func firstTimes(times schedule.Times) string {
	text := times.String() + ":"
	for i, t := 0, times.Next(time.Date(2029, 1, 1, 0, 0, 0, 0, time.UTC)); i < 3 && !t.IsZero(); i, t = i+1, times.Next(t) {
		text += t.UTC().Format(" 01-02T15:04:05")
	}
	return text
}

func TestStartAndEnd(t *testing.T) {
	const paris = `"cron":"0 9 * * *","timezone":"Europe/Paris",`
	for fields, want := range map[string]string{
		`"every":"14d","start":"2030-01-03 07:30"`:                    "every 336h0m0s from 2030-01-03T07:30:00: 01-03T07:30:00 01-17T07:30:00 01-31T07:30:00",
		`"every":"1d","start":"2001-01-01t06:00:07.9+01:00"`:          "every 24h0m0s from 2001-01-01T05:00:07Z: 01-01T05:00:07 01-02T05:00:07 01-03T05:00:07",
		`"every":"1h","end":"2029-01-01T02:00Z"`:                      "every 1h0m0s until 2029-01-01T02:00:00Z: 01-01T01:00:00 01-01T02:00:00",
		paris + `"start":"2030-03-01T09:00","end":"2030-03-02"`:       "0 9 * * * Europe/Paris from 2030-03-01T09:00:00 until 2030-03-02: 03-01T08:00:00 03-02T08:00:00",
		paris + `"start":"2099-03-01 09:01","end":"2099-03-03 08:59"`: "0 9 * * * Europe/Paris from 2099-03-01T09:01:00 until 2099-03-03T08:59:00: 03-02T08:00:00",
		`"cron":"30 2 * * *","timezone":"America/New_York","start":"2030-03-10","end":"2030-03-10 02:30"`: "30 2 * * * America/New_York " +
			"from 2030-03-10 until 2030-03-10T02:30:00: 03-10T07:30:00", // that day has no 02:30
		paris + `"start":"2030-03-02","end":"2030-03-01"`: "the end 2030-03-01 is before the start 2030-03-02",
		paris + `"start":"01/03/2030"`:                    `start is "01/03/2030"; write a time from 1970 to 2200`,
		paris + `"end":"2030-02-30"`:                      `end is "2030-02-30"; write`,
		paris + `"end":"9999-01-01"`:                      `end is "9999-01-01"; write`,
	} {
		var d Definition
		checktest.OK(t, "reading the definition", json.Unmarshal([]byte("{"+fields+"}"), &d))
		if times, err := d.times(); err == nil {
			checktest.Equal(t, "the times of "+fields, firstTimes(times), want)
		} else if !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %v, want %s", fields, err, want)
		}
	}
}

func TestStartAndEndInTheConfiguration(t *testing.T) {
	for keys, want := range map[string]string{
		`start = 2030-03-01T10:00:00, end = 2030-03-03`:    " 03-02T08:00:00 03-03T08:00:00",
		`start = 2030-03-01T09:00:00Z, end = "2030-03-02"`: " 03-02T08:00:00",
	} {
		c := checktest.Must(parseSettings(`"User:42" = { queue = "q", job = "j", cron = "0 9 * * *", timezone = "Europe/Paris", ` + keys + " }"))(t)
		_, got, _ := strings.Cut(firstTimes(c.Schedules["User:42"].Times), ": ")
		checktest.Equal(t, "the times of "+keys, " "+got, want)
	}
}

func TestWarningsAboutZones(t *testing.T) {
	for zone, want := range map[string]string{"est": "America/New_York", "MST": "America/Denver", "Etc/GMT+0": "", "Europe/Paris": "",
		"Etc/GMT+2": "is 2 hours behind UTC, and has no summer time; write Etc/GMT-2", "Etc/GMT-10": "10 hours ahead of UTC"} {
		c := checktest.Must(parseSettings(fmt.Sprintf(`s = { queue = "q", job = "j", cron = "@daily", timezone = %q }`, zone)))(t)
		got := ""
		for _, w := range c.Warnings {
			if w.Key == "schedules.s.timezone" {
				got += w.Text
			}
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s gets the warning %q, want %q", zone, got, want)
		}
	}
}
