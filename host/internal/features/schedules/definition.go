package schedules

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/schedule"
)

// Definition describes a schedule in the store. It has the keys of [schedules.NAME], with headers and a customer.
type Definition struct {
	Cron     string         `json:"cron,omitempty"`
	Every    string         `json:"every,omitempty"`
	Timezone string         `json:"timezone,omitempty"`
	Queue    string         `json:"queue"`
	Job      string         `json:"job"`
	Payload  []byte         `json:"payload_base64,omitempty"`
	Headers  drivers.Header `json:"headers,omitempty"`
	Customer string         `json:"customer,omitempty"`
	Missed   string         `json:"missed,omitempty"`
	Overlap  string         `json:"overlap,omitempty"`
	SkipFor  string         `json:"skip_for,omitempty"`
}

const (
	maxName = 128
	// maxText bounds each text that describes the times.
	maxText = 256
	// MaxContent is the size of a stored schedule's payload and headers. Each message rewrites them in the store.
	MaxContent = 32 << 10
	// defaultSkipFor is the default of skip_for.
	defaultSkipFor = 24 * time.Hour
)

// invalid is a drivers.ErrInvalid with a text of its own.
type invalid string

func (e invalid) Error() string { return string(e) }
func (invalid) Unwrap() error   { return drivers.ErrInvalid }

func invalidf(format string, args ...any) error { return invalid(fmt.Sprintf(format, args...)) }

func (d *Definition) size() int {
	n := len(d.Payload)
	for name, values := range d.Headers {
		for _, value := range values {
			n += len(name) + len(value) + len(`"":[""],`)
		}
	}
	return n
}

// parse returns the schedule without its headers.
func (d *Definition) parse(name string) (s schedule.Schedule, err error) {
	s = schedule.Schedule{Name: name, Queue: d.Queue, Job: d.Job, Payload: d.Payload, Skip: d.Overlap == "skip",
		Missed: cmp.Or(schedule.Missed(d.Missed), schedule.MissedLast), SkipFor: defaultSkipFor}
	switch {
	case !config.ValidJob(name) || len(name) > maxName:
		return s, invalidf("%.200q is not a name for a schedule; %s, with at most %d in all", name, config.JobNameRule, maxName)
	case max(len(d.Cron), len(d.Every), len(d.Timezone), len(d.SkipFor), len(d.Job)) > maxText:
		return s, invalidf("cron, every, timezone, skip_for and job may each have %d bytes", maxText)
	case d.Queue == "" || d.Job == "":
		return s, invalid("a schedule needs a queue and a job")
	case !slices.Contains([]schedule.Missed{schedule.MissedLast, schedule.MissedNone, schedule.MissedAll}, s.Missed):
		return s, invalidf("missed is %.100q; write last, none or all", d.Missed)
	case !s.Skip && cmp.Or(d.Overlap, "allow") != "allow":
		return s, invalidf("overlap is %.100q; write allow or skip", d.Overlap)
	case s.Skip && s.Missed == schedule.MissedAll:
		return s, invalid("overlap skip contradicts missed all, which sends several messages at once; use missed last")
	case !s.Skip && d.SkipFor != "":
		return s, invalid("skip_for needs overlap skip")
	case d.SkipFor == "none":
		s.SkipFor = 0
	case d.SkipFor != "":
		if s.SkipFor, err = wholeSeconds("skip_for", d.SkipFor); err != nil {
			return s, err
		}
	}
	s.Times, err = d.times(d.Timezone)
	return s, err
}

func wholeSeconds(key, text string) (time.Duration, error) {
	d, err := config.ParseDuration(text)
	if err != nil || d < time.Second || d%time.Second != 0 {
		return 0, invalidf("%s is %.100q; write whole seconds, such as 30s, 10m, 2h or 1d", key, text)
	}
	return d, nil
}

func (d *Definition) times(timezone string) (schedule.Times, error) {
	switch {
	case (d.Cron == "") == (d.Every == ""):
		return schedule.Times{}, invalid(`a schedule needs either cron, such as "0 6 * * 1-5", or every, such as "10m", but not both`)
	case d.Every != "" && timezone != "":
		return schedule.Times{}, invalid("every counts in UTC, and takes no time zone; for a time of the day, use cron")
	case d.Every != "":
		every, err := wholeSeconds("every", d.Every)
		return schedule.Every(every), err
	}
	zone, err := sharedZone(cmp.Or(timezone, "UTC"))
	if err != nil {
		return schedule.Times{}, invalidf("%.100q %v", timezone, err)
	}
	times, err := schedule.Cron(d.Cron, zone)
	if err != nil {
		return times, invalidf("%.100q %v", d.Cron, err)
	}
	return times, nil
}

var (
	zones sync.Map // of *time.Location, by their own names
	// localZones are files beside the zones of some machines. They differ between hosts, or count leap seconds.
	localZones = lazy.Regexp(`^(localtime|posixrules|posix/|right/)|\.|//`)
)

// sharedZone is loadZone for a zone that is the same on all hosts.
func sharedZone(name string) (*time.Location, error) {
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	zone, err := loadZone(name)
	if err != nil || localZones.MatchString(strings.ToLower(strings.TrimSpace(name))) {
		return nil, errZone
	}
	shared, _ := zones.LoadOrStore(zone.String(), zone)
	return shared.(*time.Location), nil
}

// shortestGap returns the least time between two times of a valid schedule. It counts in UTC, so that a daily schedule has 24
// hours also when the clocks change.
func (d *Definition) shortestGap(now time.Time) time.Duration {
	const enough = 3000 // more than the times of two days, and than the days of the five years for which an expression is checked
	times, _ := d.times("")
	least, t := time.Duration(1<<63-1), times.Next(now)
	for i := 0; i < enough && least > time.Minute && t.Year() < now.Year()+6; i++ {
		next := times.Next(t)
		if !next.After(t) {
			break
		}
		least, t = min(least, next.Sub(t)), next
	}
	return least
}

// onceOnly are the headers whose values cannot be the same in all messages of a schedule.
var onceOnly = []string{abi.HeaderID, abi.HeaderCEID, abi.HeaderKey, abi.HeaderJob, abi.HeaderTicket, abi.HeaderNotBefore}

func (d *Definition) checkContent() error {
	for name, values := range d.Headers {
		if len(values) == 0 {
			return invalidf("the header %.100s has no value; give it one, or leave it out", name)
		}
		is := func(other string) bool { return strings.EqualFold(name, other) }
		if strings.HasPrefix(strings.ToLower(name), "schedule-") || slices.ContainsFunc(onceOnly, is) {
			return invalidf("a schedule cannot have the header %.100s, because the host sets that for each message", name)
		}
	}
	if d.size() > MaxContent {
		return fmt.Errorf("the payload and the headers of a schedule may have %d bytes; store the data elsewhere, and name its address: %w",
			MaxContent, drivers.ErrTooLarge)
	}
	if err := config.CheckCustomer(d.Customer); err != nil && d.Customer != "" {
		return invalidf("%.100q %v", d.Customer, err)
	}
	return nil
}
