package schedules

import (
	"cmp"
	_ "embed"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/guesthand/guesthand/host/internal/base/zones"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

//go:embed descriptions.toml
var descriptions string

var settings = config.Settings{
	Key:          "schedules",
	Descriptions: descriptions,
	Defaults:     func(c *config.Config) { c.Schedules = map[string]schedule.Schedule{} },
	Read:         func(n config.Node, c *config.Config) { config.Named(c.Schedules, readSchedule)(n) },
	Check:        checkSchedules,
}

// readSchedule reads [schedules.NAME].
func readSchedule(n config.Node) schedule.Schedule {
	s := schedule.Schedule{Name: n.Name(), Missed: schedule.MissedLast}
	if !validName.MatchString(s.Name) {
		n.Fail("is not a schedule name; %s", nameRule)
	}
	var every time.Duration
	var spec, payload, overlap, start, end string
	skipFor := defaultSkipFor
	zone := time.UTC
	given := n.Table(config.Fields{
		"cron":     config.Text(&spec, "0 6 * * 1-5"),
		"every":    config.DurationFrom(&every, time.Second),
		"timezone": config.Parsed(&zone, "Europe/Paris", zones.Load),
		"start":    moment(&start),
		"end":      moment(&end),
		"queue":    config.Text(&s.Queue, "default"),
		"job":      config.Parsed(&s.Job, "report", config.Must(isLine, "is not a job name; "+config.JobNameRule)),
		"payload":  config.AnyText(&payload),
		"overlap":  config.OneOf(&overlap, "allow", "skip"),
		"skip_for": config.Optional(&skipFor, config.Duration(&skipFor)),
		"missed": config.OneOf((*string)(&s.Missed), string(schedule.MissedLast), string(schedule.MissedNone),
			string(schedule.MissedAll)),
	})
	s.Payload = []byte(payload)
	switch s.Skip = overlap == "skip"; {
	case s.Skip && s.Missed == schedule.MissedAll:
		n.Key("overlap").Fail(`"skip" contradicts missed = "all", which sends several messages at once; write missed = "last"`)
	case s.Skip:
		s.SkipFor = skipFor
	case given["skip_for"]:
		n.Key("skip_for").Warn(`has no effect without overlap = "skip"`)
	}
	for _, key := range []string{"queue", "job"} {
		if !given[key] {
			n.Fail("has no %s; add %s = \"NAME\"", key, key)
		}
	}
	switch {
	case given["cron"] == given["every"]:
		n.Fail(`needs either cron = "0 6 * * 1-5" or every = "10m", but not both`)
	case given["every"]:
		s.Times = schedule.Every(every)
		if given["timezone"] {
			n.Key("timezone").Warn("has no effect with every")
			zone = time.UTC
		}
	case spec != "":
		var err error
		if s.Times, err = schedule.Cron(spec, zone); err != nil {
			n.Key("cron").Fail("%q %v", spec, err)
		}
		for _, warning := range s.Times.Doubts() {
			n.Key("cron").Warn("%q %s", spec, warning)
		}
		if warning := zoneWarning(zone.String()); warning != "" {
			n.Key("timezone").Warn("%s", warning)
		}
	}
	var err error
	if s.Times, err = between(s.Times, zone, start, end); err != nil {
		n.Fail("%v", err)
	}
	return s
}

// moment reads the text of a start or an end. It also takes a date of TOML, which has no quotes.
func moment(p *string) config.Setter {
	return func(n config.Node) {
		t, isDate := n.Value.(time.Time)
		if !isDate {
			config.Text(p, "2030-01-31 09:00")(n)
			return
		}
		// These are the names by which the reader of TOML marks a value without an offset.
		layouts := map[string]string{"date-local": time.DateOnly, "datetime-local": time.DateTime, "time-local": time.TimeOnly}
		*p = t.Format(cmp.Or(layouts[t.Location().String()], time.RFC3339))
	}
}

// isLine reports whether a text can be the value of a header.
func isLine(text string) bool {
	return text != "" && text == strings.TrimSpace(text) && !strings.ContainsFunc(text, unicode.IsControl)
}

// checkSchedules reports schedules whose queue does not exist, or whose hosts cannot agree.
func checkSchedules(all config.Node, c *config.Config) {
	for _, name := range slices.Sorted(maps.Keys(c.Schedules)) {
		queue, n := c.Schedules[name].Queue, all.Key(name, "queue")
		if queue == "" {
			continue
		}
		config.Refer(n, "queues", queue, c.Queues)
		q := c.Queues[queue]
		job := c.Schedules[name].Job
		// If the queue chooses the handler, the job's name is the program's own affair.
		if job != "" && !config.ValidJob(q.Route(job)) {
			all.Key(name, "job").Fail("%q is not a job name; %s", job, config.JobNameRule)
		} else {
			config.ReferToJob(all.Key(name, "job"), c, queue, job)
		}
		b := c.Brokers[c.BucketBroker(queue)]
		if b.Kind != nil && !b.Kind.Values {
			n.Fail("is on broker %s, which cannot store values, so hosts cannot agree who sends the message; "+
				"add a [store]", b.Name)
		}
	}
}
