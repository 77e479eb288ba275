package schedule_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

func at(t *testing.T, text string) time.Time {
	t.Helper()
	v, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestNext(t *testing.T) {
	for _, tt := range []struct{ name, cron, zone, after, want string }{
		{"workdays", "0 6 * * 1-5", "UTC", "2026-12-18T06:00:00Z", "2026-12-21T06:00:00Z"},
		{"summer time", "0 6 * * *", "Europe/Paris", "2026-07-01T00:00:00Z", "2026-07-01T04:00:00Z"},
		{"skipped hour", "30 2 * * *", "Europe/Paris", "2026-03-28T12:00:00Z", "2026-03-29T01:30:00Z"},
		{"just after the change", "30 2 * * *", "Europe/Paris", "2026-03-29T01:10:00Z", "2026-03-29T01:30:00Z"},
		{"twice in the skipped hour", "15,45 2 * * *", "Europe/Paris", "2026-03-29T01:15:00Z", "2026-03-29T01:45:00Z"},
		{"the hour after the skipped one", "15 2,3 * * *", "Europe/Paris", "2026-03-29T01:15:00Z", "2026-03-30T00:15:00Z"},
		{"after the skipped hour", "30 2 * * *", "Europe/Paris", "2026-03-29T01:30:00Z", "2026-03-30T00:30:00Z"},
		{"repeated hour", "30 2 * * *", "Europe/Paris", "2026-10-24T12:00:00Z", "2026-10-25T00:30:00Z"},
		{"after the repeated hour", "30 2 * * *", "Europe/Paris", "2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"},
		{"within the repetition", "30 2 * * *", "Europe/Paris", "2026-10-25T01:10:00Z", "2026-10-26T01:30:00Z"},
		{"every half hour in the repeated hour", "*/30 * * * *", "Europe/Paris", "2026-10-25T00:30:00Z", "2026-10-25T01:00:00Z"},
		{"all hours as a range", "30 0-23 * * *", "Europe/Paris", "2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z"},
		{"all hours as steps", "30 0/1 * * *", "Europe/Paris", "2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z"},
		{"skipped midnight", "0 0 * * *", "America/Sao_Paulo", "2018-11-03T12:00:00Z", "2018-11-04T03:00:00Z"},
		{"skipped hour in the west", "30 2 * * *", "America/New_York", "2026-03-08T06:00:00Z", "2026-03-08T07:30:00Z"},
		{"a day without midnight", "0 * 30 4 *", "Africa/Cairo", "2026-12-01T00:00:00Z", "2027-04-29T22:00:00Z"},
		{"leap day", "0 0 29 2 *", "UTC", "2026-01-01T00:00:00Z", "2028-02-29T00:00:00Z"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			zone, err := time.LoadLocation(tt.zone)
			if err != nil {
				t.Fatal(err)
			}
			times, err := schedule.Cron(tt.cron, zone)
			if err != nil {
				t.Fatal(err)
			}
			if got := times.Next(at(t, tt.after)); !got.Equal(at(t, tt.want)) {
				t.Errorf("got %s, want %s", got.UTC().Format(time.RFC3339), tt.want)
			}
		})
	}
	if got := schedule.Every(10 * time.Minute).Next(at(t, "2026-12-21T09:30:00Z")); !got.Equal(at(t, "2026-12-21T09:40:00Z")) {
		t.Errorf("every 10m: %s", got)
	}
}

func TestBadCron(t *testing.T) {
	for spec, want := range map[string]string{
		"0 6 * *":                      "write five fields",
		"61 * * * *":                   "is not a cron expression",
		"0 0 6 * * *":                  "none for seconds",
		"0 24 * * *":                   `hour: "24" is not a number from 0 to 23`,
		"0 0 * * Mo":                   "or a name such as MON",
		"*/0 * * * *":                  "the step",
		"0 0 * * L":                    "FRIL",
		"0 0 * * 1#6":                  "from 1 to 5",
		"0 0 15W * *":                  "nearest workday",
		"@reboot":                      "@hourly",
		"0 0 30 2 *":                   "never comes",
		"@every 10m":                   `every = "10m"`,
		"CRON_TZ=Asia/Tokyo 0 6 * * *": "key timezone",
	} {
		if _, err := schedule.Cron(spec, time.UTC); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", spec, err)
		}
	}
}

func TestShortestGap(t *testing.T) {
	for _, spec := range []string{"0 6 * * *", "0 1,23 * * MON,TUE", "0 1,23 * * MON", "5,55 * * * *", "0 0 1,31 * *", "0 0 1 * MON", "0 0 1 2,3 *"} {
		times := mustCron(t, spec, "UTC")
		for hours := 0; hours < 7*24; hours += 5 {
			now, want := noon.Add(time.Duration(hours)*time.Hour), 1000*24*time.Hour
			for i, at := 0, times.Next(now); i < 200 && at.Year() <= now.Year()+5; i, at = i+1, times.Next(at) {
				want = min(want, times.Next(at).Sub(at))
			}
			if got := mustCron(t, spec, "Europe/Paris").ShortestGap(now); got != want {
				t.Errorf("ShortestGap(%s, %s) = %s, want %s", spec, now, got, want)
			}
		}
	}
}
