package schedules

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/zones"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// This file reads the texts that say when a schedule comes.

func (d *Definition) times() (times schedule.Times, err error) {
	zone := time.UTC
	switch {
	case (d.Cron == "") == (d.Every == ""):
		return times, invalid(`a schedule needs either cron, such as "0 6 * * 1-5", or every, such as "10m", but not both`)
	case d.Every != "" && d.Timezone != "":
		return times, invalid("every counts in UTC, and takes no time zone; for a time of the day, use cron")
	case d.Every != "":
		every, err := wholeSeconds("every", d.Every)
		if err != nil {
			return times, err
		}
		times = schedule.Every(every)
	default:
		if zone, err = sharedZone(cmp.Or(d.Timezone, "UTC")); err != nil {
			return times, invalidf("%.100q %v", d.Timezone, err)
		}
		if times, err = schedule.Cron(d.Cron, zone); err != nil {
			return times, invalidf("%.100q %v", d.Cron, err)
		}
	}
	return between(times, zone, d.Start, d.End)
}

// between gives times their start and their end, each of which may be "".
func between(times schedule.Times, zone *time.Location, start, end string) (schedule.Times, error) {
	first, from, startErr := parseMoment("start", start, zone)
	last, until, endErr := parseMoment("end", end, zone)
	if err := cmp.Or(startErr, endErr); err != nil {
		return times, err
	}
	if until != "" && last.Before(first) {
		return times, invalidf("the end %s is before the start %s", until, from)
	}
	text := ""
	if from != "" {
		text = " from " + from
	}
	if until != "" {
		text += " until " + until
	}
	return times.Between(first, last, text), nil
}

// parseMoment also returns the moment in one spelling, so that another spelling of it does not change the schedule.
func parseMoment(key, text string, zone *time.Location) (t time.Time, spelt string, err error) {
	if text == "" {
		return t, "", nil
	}
	plain := strings.Replace(strings.ToUpper(strings.TrimSpace(text)), "T", " ", 1)
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime, "2006-01-02 15:04Z07:00", time.DateTime + "Z07:00"} {
		// A time.Duration must hold the time since the start.
		if t, err = time.Parse(layout, plain); err != nil || t.Year() < 1970 || t.Year() > 2200 {
			continue
		}
		switch t = t.Truncate(time.Second); {
		case layout == time.DateOnly && key == "end": // the whole day counts
			return schedule.Showing(t.AddDate(0, 0, 1), zone).Add(-time.Second), plain, nil
		case layout == time.DateOnly:
			return schedule.Showing(t, zone), plain, nil
		case strings.Contains(layout, "Z"):
			return t.UTC(), t.UTC().Format(time.RFC3339), nil
		}
		return schedule.Showing(t, zone), t.Format("2006-01-02T15:04:05"), nil
	}
	return t, "", invalidf(`%s is %.100q; write a time from 1970 to 2200 such as "2030-01-31", "2030-01-31 09:00" or "2030-01-31T09:00:00+01:00"`,
		key, text)
}

var (
	loaded sync.Map // of *time.Location, by their own names
	// localZones are files beside the zones of some machines. They differ between hosts, or count leap seconds.
	localZones = lazy.Regexp(`^(localtime|posixrules|posix/|right/)|\.|//`)
)

// sharedZone is zones.Load for a zone that is the same on all hosts.
func sharedZone(name string) (*time.Location, error) {
	if zone, ok := loaded.Load(name); ok {
		return zone.(*time.Location), nil
	}
	zone, err := zones.Load(name)
	if err != nil || localZones.MatchString(strings.ToLower(strings.TrimSpace(name))) {
		return nil, zones.ErrUnknown
	}
	shared, _ := loaded.LoadOrStore(zone.String(), zone)
	return shared.(*time.Location), nil
}

var fixedZone = lazy.Regexp(`^Etc/GMT([+-])([1-9]\d?)$`)

// zoneWarning returns a warning if the name of a zone probably means something else than its author thinks, or else "".
func zoneWarning(name string) string {
	if places, ok := map[string][2]any{"EST": {"America/New_York", "America/Panama"}, "MST": {"America/Denver", "America/Phoenix"}}[name]; ok {
		return fmt.Sprintf("%q has no summer time; write %s for a zone that has it, or %s if that is meant", name, places[0], places[1])
	}
	found := fixedZone.FindStringSubmatch(name)
	if found == nil {
		return ""
	}
	side, sign := "behind", "-"
	if found[1] == "-" {
		side, sign = "ahead of", "+"
	}
	return fmt.Sprintf("%q is %s hours %s UTC, and has no summer time; write Etc/GMT%s%[2]s for the other side, or better a place such as "+
		"Europe/Paris", name, found[2], side, sign)
}
