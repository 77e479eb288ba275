package queueing

import (
	"testing"
	"time"
)

type next func(time.Time) time.Time

func (f next) Next(t time.Time) time.Time { return f(t) }

// SpecSchedule has the name and the fields of the type in robfig/cron.
type SpecSchedule struct {
	next
	Second, Minute, Hour, Dom, Month, Dow uint64
	Location                              *time.Location
}

func TestTimes(t *testing.T) {
	zone := time.FixedZone("Asia/Tokyo", 9*60*60)
	for name, tc := range map[string]struct{ got, want Times }{
		"an interval": {TimesOf(next(func(t time.Time) time.Time { return t.Add(time.Hour) })), Times{Every: time.Hour}},
		"full hours":  {TimesOf(next(func(t time.Time) time.Time { return t.Truncate(time.Hour).Add(time.Hour) })), Times{}},
		"cron": {TimesOf(&SpecSchedule{Second: 1, Minute: 1<<30 | 1, Hour: 1 << 6, Dom: starBit | 6, Month: starBit, Dow: 2, Location: zone}),
			Times{Cron: "0 0,30 6 * * 1", Timezone: "Asia/Tokyo"}},
		"asynq's cron":     {TimesOfSpec("0 6 ? * *", zone), Times{Cron: "0 6 * * *", Timezone: "Asia/Tokyo"}},
		"asynq's own zone": {TimesOfSpec("CRON_TZ=Europe/Paris @daily", zone), Times{Cron: "@daily", Timezone: "Europe/Paris"}},
		"asynq's interval": {TimesOfSpec("@every 90s", time.Local), Times{Every: 90 * time.Second}},
	} {
		if tc.got != tc.want {
			t.Errorf("the times of %s are %+v, want %+v", name, tc.got, tc.want)
		}
	}
}
