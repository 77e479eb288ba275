// Package schedule sends messages at set times. Every host watches the clock, and the hosts agree through a bucket on
// their broker, so that each time brings exactly one message.
package schedule

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

// Times are the times of a schedule. The zero value has none.
type Times struct {
	text  string
	every time.Duration
	cron  *expression
	zone  *time.Location
	// start and end are the first and the last moment that can be a time. Each may be zero.
	start, end time.Time
}

// Every returns the multiples of d since midnight UTC on a Monday long ago. So all hosts have the same times.
func Every(d time.Duration) Times { return Times{text: "every " + d.String(), every: d} }

// Cron parses the five fields minute, hour, day of month, month and day of week, or a name such as "@daily".
func Cron(spec string, zone *time.Location) (Times, error) {
	switch {
	case strings.Contains(spec, "TZ="):
		return Times{}, errors.New("contains a time zone; write it in the key timezone")
	case strings.HasPrefix(spec, "@every"):
		return Times{}, errors.New(`is an interval; write it as every = "10m"`)
	}
	parsed, err := parseExpression(spec)
	if err != nil {
		return Times{}, fmt.Errorf(`is not a cron expression: %w; write five fields such as "0 6 * * 1-5"`, err)
	}
	t := Times{text: spec + " " + zone.String(), cron: parsed, zone: zone}
	if t.Next(time.Now()).IsZero() {
		return Times{}, errors.New("never comes within five years; correct its day or month")
	}
	return t, nil
}

// Between returns the times of t from start until end, each of which may be zero. An interval then counts from the start. text
// continues t.String. It must be the same on all hosts, although they may have different data of the time zones.
func (t Times) Between(start, end time.Time, text string) Times {
	t.start, t.end, t.text = start, end, t.text+text
	return t
}

// Bounded reports whether times have a start or an end.
func (t Times) Bounded() bool { return !t.start.IsZero() || !t.end.IsZero() }

// String returns the expression or the interval, and the time zone.
func (t Times) String() string { return t.text }

// Next returns the first time after another one, or the zero time if there is none within five years.
//
// If the clocks are put forward, a time that does not exist that day comes an hour later. If they are put back, a time
// that exists twice comes once. Expressions for every hour follow the real time instead: they skip and repeat nothing.
func (t Times) Next(after time.Time) time.Time {
	if after.Before(t.start) {
		after = t.start.Add(-time.Nanosecond)
	}
	if next := t.unbounded(after); t.end.IsZero() || !next.After(t.end) {
		return next
	}
	return time.Time{}
}

func (t Times) unbounded(after time.Time) time.Time {
	switch {
	case t.every > 0 && after.Before(t.start):
		return t.start
	case t.every > 0 && !t.start.IsZero():
		return t.start.Add(after.Sub(t.start).Truncate(t.every)).Add(t.every)
	case t.every > 0:
		return after.Truncate(t.every).Add(t.every)
	case t.cron == nil:
		return time.Time{}
	case t.cron.everyHour():
		return t.nextShown(after)
	}
	// Just after the clocks were put forward, the times of the skipped hour are still to come.
	wall := after.UTC().Add(min(offset(after.In(t.zone)), offset(after.Add(-longestSkip).In(t.zone))))
	for {
		wall = t.cron.next(wall)
		if wall.IsZero() {
			return wall
		}
		if next := Showing(wall, t.zone); next.After(after) {
			return next
		}
	}
}

// ShortestGap returns the least time between two times, whatever their start and end are. It counts by the clock's face, so that a daily
// schedule has 24 hours also when the clocks change.
func (t Times) ShortestGap(now time.Time) time.Duration {
	if t.cron == nil {
		return t.every
	}
	minimum, at := time.Duration(math.MaxInt64), t.cron.next(now.UTC())
	for first := at; minimum > time.Minute && at.Year() <= now.Year()+horizon; {
		next := t.cron.next(at)
		if next.IsZero() {
			break
		}
		minimum = min(minimum, next.Sub(at))
		// All days have the same times. So no shorter gap can follow a whole day whose next day has times too.
		if midnight := next.Truncate(day); midnight.Sub(at.Truncate(day)) == day && midnight.Sub(first) > day {
			break
		}
		at = next
	}
	return minimum
}

const day = 24 * time.Hour

// nextShown returns the first moment after another at which the zone's clocks show a matching time. It searches one
// stretch without a change of the clocks after the other.
func (t Times) nextShown(after time.Time) time.Time {
	for {
		from := after.Add(time.Nanosecond).In(t.zone)
		wall := t.cron.next(after.UTC().Add(offset(from)))
		if wall.IsZero() {
			return wall
		}
		next := wall.Add(-offset(from)).In(t.zone)
		_, end := from.ZoneBounds()
		if !end.IsZero() && !end.After(from) { // on the last day of a leap year, package time may end the year a day early
			end = from.Add(time.Hour)
		}
		if end.IsZero() || next.Before(end) {
			return next
		}
		after = end.Add(-time.Nanosecond)
	}
}

// longestSkip is the most that any zone puts its clocks forward for the summer (Antarctica/Troll).
const longestSkip = 2 * time.Hour

// Showing returns when the clocks of a zone show what UTC's clocks show at wall. If they show it twice, it returns the
// first time. If they never do, it returns the time at which they would have, had they not been changed.
func Showing(wall time.Time, zone *time.Location) time.Time {
	usual := time.Date(wall.Year(), wall.Month(), wall.Day(), wall.Hour(), wall.Minute(), wall.Second(), 0, zone)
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
