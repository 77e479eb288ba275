package config

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/schedule"
)

// readSchedule reads [schedules.NAME].
func readSchedule(n node) schedule.Schedule {
	s := schedule.Schedule{Name: n.name(), Missed: schedule.MissedLast}
	if !queueName.MatchString(s.Name) {
		n.fail("is not a schedule name; %s", queueNameRule)
	}
	var every time.Duration
	var spec, payload string
	zone := time.UTC
	given := n.table(fields{
		"cron":     text(&spec, "0 6 * * 1-5"),
		"every":    durationFrom(&every, time.Second),
		"timezone": parsed(&zone, "Europe/Paris", loadZone),
		"queue":    text(&s.Queue, "default"),
		"job":      jobText(&s.Job),
		"payload":  anyText(&payload),
		"missed": oneOf((*string)(&s.Missed), string(schedule.MissedLast), string(schedule.MissedNone),
			string(schedule.MissedAll)),
	})
	s.Payload = []byte(payload)
	for _, key := range []string{"queue", "job"} {
		if !given[key] {
			n.fail("has no %s; add %s = \"NAME\"", key, key)
		}
	}
	switch {
	case given["cron"] == given["every"]:
		n.fail(`needs either cron = "0 6 * * 1-5" or every = "10m", but not both`)
	case given["every"]:
		s.Times = schedule.Every(every)
		if given["timezone"] {
			n.key("timezone").warn("has no effect with every")
		}
	case spec != "":
		var err error
		if s.Times, err = schedule.Cron(spec, zone); err != nil {
			n.key("cron").fail("%q %v", spec, err)
		}
	}
	return s
}

func loadZone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" {
		return nil, fmt.Errorf(`is not a time zone; write a name such as "Europe/Paris" or "UTC"`)
	}
	return zone, nil
}

// checkSchedules reports schedules whose queue does not exist, or whose hosts cannot agree.
func (c *Config) checkSchedules(root node) {
	for _, name := range slices.Sorted(maps.Keys(c.Schedules)) {
		queue, n := c.Schedules[name].Queue, root.key("schedules", name, "queue")
		if queue == "" {
			continue
		}
		refer(n, "queues", queue, c.Queues)
		b := c.Brokers[c.BucketBroker(queue)]
		if b.Kind != nil && !b.Kind.Values {
			n.fail("is on broker %s, which cannot store values, so hosts cannot agree who sends the message; "+
				"add a [store]", b.Name)
		}
	}
}
