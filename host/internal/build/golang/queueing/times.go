package queueing

import (
	"reflect"
	"strconv"
	"strings"
	"time"
)

// Times says when a periodic job is due. It is zero if no schedule of the host can express that.
type Times struct {
	Cron, Timezone string
	Every          time.Duration
}

// TimesOfSpec reads a specification of asynq's scheduler, whose default zone is zone.
func TimesOfSpec(spec string, zone *time.Location) Times {
	t := Times{Cron: spec, Timezone: zoneName(zone)}
	if first, rest, _ := strings.Cut(spec, " "); strings.HasPrefix(first, "TZ=") || strings.HasPrefix(first, "CRON_TZ=") {
		_, t.Timezone, _ = strings.Cut(first, "=")
		t.Cron = strings.TrimSpace(rest)
	}
	if text, ok := strings.CutPrefix(t.Cron, "@every "); ok {
		every, _ := time.ParseDuration(text) // asynq has parsed it before
		return Times{Every: every}
	}
	t.Cron = strings.ReplaceAll(t.Cron, "?", "*")
	return t
}

// zoneName returns "" for the local zone, which is UTC in a handler unless the operator sets another.
func zoneName(zone *time.Location) string {
	if zone == nil || zone == time.Local {
		return ""
	}
	return zone.String()
}

// TimesOf describes one of River's schedules: an interval, or a schedule of the package robfig/cron, which River recommends.
func TimesOf(schedule interface{ Next(time.Time) time.Time }) Times {
	if v := reflect.Indirect(reflect.ValueOf(schedule)); v.Kind() == reflect.Struct && v.Type().Name() == "SpecSchedule" {
		return timesOfCron(v)
	}
	// An interval is the same from any time on. A schedule with fixed times is not.
	start := time.Date(2001, 2, 3, 4, 5, 6, 0, time.UTC)
	every := schedule.Next(start).Sub(start)
	for _, later := range []time.Duration{7 * time.Second, 1000 * time.Hour} {
		from := start.Add(later)
		if !schedule.Next(from).Equal(from.Add(every)) {
			return Times{}
		}
	}
	return Times{Every: every}
}

// starBit marks a field of a SpecSchedule that was written as "*".
const starBit = 1 << 63

// timesOfCron reads the fields of a SpecSchedule, which have one bit for each value. Reflection spares the program an import.
func timesOfCron(spec reflect.Value) Times {
	var fields []string
	for _, name := range []string{"Second", "Minute", "Hour", "Dom", "Month", "Dow"} {
		field := spec.FieldByName(name)
		if field.Kind() != reflect.Uint64 {
			return Times{}
		}
		fields = append(fields, valuesOf(field.Uint()))
	}
	t := Times{Cron: strings.Join(fields, " ")}
	if field := spec.FieldByName("Location"); field.IsValid() {
		zone, _ := field.Interface().(*time.Location)
		t.Timezone = zoneName(zone)
	}
	return t
}

func valuesOf(bits uint64) string {
	if bits&starBit != 0 {
		return "*"
	}
	var values []string
	for value := range 63 {
		if bits&(1<<value) != 0 {
			values = append(values, strconv.Itoa(value))
		}
	}
	return strings.Join(values, ",")
}
