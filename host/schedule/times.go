// Package schedule sends messages at set times. Every host watches the clock, and the hosts agree through a bucket on
// their broker, so that each time brings exactly one message.
package schedule

import (
	"errors"
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // for machines without a database of time zones

	"github.com/robfig/cron/v3"
)

// Times are the times of a schedule. The zero value has none.
type Times struct {
	text  string
	every time.Duration
	cron  *cron.SpecSchedule
	zone  *time.Location
}

// Every returns the multiples of d since midnight UTC on a Monday long ago. So all hosts have the same times.
func Every(d time.Duration) Times { return Times{text: "every " + d.String(), every: d} }

// wildcard is set in a field of a SpecSchedule that allows every value, as in "*".
const wildcard = 1 << 63

// Cron parses the five fields minute, hour, day of month, month and day of week, or a name such as "@daily".
func Cron(spec string, zone *time.Location) (Times, error) {
	if strings.Contains(spec, "TZ=") {
		return Times{}, errors.New("contains a time zone; write it in the key timezone")
	}
	parsed, err := cron.ParseStandard(sundayAsZero(spec))
	if err != nil {
		return Times{}, fmt.Errorf(`is not a cron expression: %w; write five fields such as "0 6 * * 1-5"`, err)
	}
	fields, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return Times{}, errors.New(`is an interval; write it as every = "10m"`)
	}
	fields.Location = time.UTC
	t := Times{text: spec + " " + zone.String(), cron: fields, zone: zone}
	if t.Next(time.Now()).IsZero() {
		return Times{}, errors.New("never comes within five years; correct its day or month")
	}
	return t, nil
}

// sundayAsZero rewrites the day 7, which crontab(5) allows and the library does not.
func sundayAsZero(spec string) string {
	fields := strings.Fields(spec)
	if len(fields) != 5 {
		return spec
	}
	days := strings.Split(fields[4], ",")
	for i, day := range days {
		if day == "7" {
			days[i] = "0"
		} else if from, ok := strings.CutSuffix(day, "-7"); ok {
			days[i] = from + "-6,0"
		}
	}
	fields[4] = strings.Join(days, ",")
	return strings.Join(fields, " ")
}

// String returns the expression or the interval, and the time zone.
func (t Times) String() string { return t.text }

// Next returns the first time after another one, or the zero time if there is none within five years.
//
// If the clocks are put forward, a time that does not exist that day comes an hour later. If they are put back, a time
// that exists twice comes once. Expressions for every hour follow the real time instead: they skip and repeat nothing.
func (t Times) Next(after time.Time) time.Time {
	switch {
	case t.every > 0:
		return after.Truncate(t.every).Add(t.every)
	case t.cron == nil:
		return time.Time{}
	case t.cron.Hour&wildcard != 0:
		hourly := *t.cron
		hourly.Location = t.zone
		return hourly.Next(after.In(t.zone))
	}
	// Just after the clocks were put forward, the times of the skipped hour are still to come.
	wall := after.UTC().Add(min(offset(after.In(t.zone)), offset(after.Add(-longestSkip).In(t.zone))))
	for {
		wall = t.cron.Next(wall)
		if wall.IsZero() {
			return wall
		}
		if next := showing(wall, t.zone); next.After(after) {
			return next
		}
	}
}

// longestSkip is the most that any zone puts its clocks forward for the summer (Antarctica/Troll).
const longestSkip = 2 * time.Hour

// showing returns when the clocks of a zone show what UTC's clocks show at wall. If they show it twice, it returns the
// first time. If they never do, it returns the time at which they would have, had they not been changed.
func showing(wall time.Time, zone *time.Location) time.Time {
	usual := time.Date(wall.Year(), wall.Month(), wall.Day(), wall.Hour(), wall.Minute(), 0, 0, zone)
	start, end := usual.ZoneBounds()
	for _, change := range []time.Time{start, end} {
		if change.IsZero() {
			continue
		}
		before, after := wall.Add(-offset(change.Add(-time.Second))), wall.Add(-offset(change))
		if before.Before(change) != after.Before(change) {
			return before.In(zone)
		}
	}
	return usual
}

// offset returns how far the clocks of t's zone are ahead of UTC.
func offset(t time.Time) time.Duration {
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second
}
