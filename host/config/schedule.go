package config

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/schedule"
)

// readSchedule reads [schedules.NAME].
func readSchedule(n node) schedule.Schedule {
	s := schedule.Schedule{Name: n.name(), Missed: schedule.MissedLast}
	if !queueName.MatchString(s.Name) {
		n.fail("is not a schedule name; %s", queueNameRule)
	}
	var every time.Duration
	var spec, payload, overlap string
	skipFor := day
	zone := time.UTC
	given := n.table(fields{
		"cron":     text(&spec, "0 6 * * 1-5"),
		"every":    durationFrom(&every, time.Second),
		"timezone": parsed(&zone, "Europe/Paris", loadZone),
		"queue":    text(&s.Queue, "default"),
		"job":      parsed(&s.Job, "report", must(isLine, "is not a job name; "+jobNameRule)),
		"payload":  anyText(&payload),
		"overlap":  oneOf(&overlap, "allow", "skip"),
		"skip_for": optional(&skipFor, duration(&skipFor)),
		"missed": oneOf((*string)(&s.Missed), string(schedule.MissedLast), string(schedule.MissedNone),
			string(schedule.MissedAll)),
	})
	s.Payload = []byte(payload)
	switch s.Skip = overlap == "skip"; {
	case s.Skip && s.Missed == schedule.MissedAll:
		n.key("overlap").fail(`"skip" contradicts missed = "all", which sends several messages at once; write missed = "last"`)
	case s.Skip:
		s.SkipFor = skipFor
	case given["skip_for"]:
		n.key("skip_for").warn(`has no effect without overlap = "skip"`)
	}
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
		for _, doubt := range s.Times.Doubts() {
			n.key("cron").warn("%q %s", spec, doubt)
		}
	}
	return s
}

// isLine reports whether a text can be the value of a header.
func isLine(text string) bool {
	return text != "" && text == strings.TrimSpace(text) && !strings.ContainsFunc(text, unicode.IsControl)
}

// loadZone accepts upper and lower case. Package time does not, and it has no list of zones.
func loadZone(name string) (*time.Location, error) {
	name = strings.TrimSpace(name)
	area, place, _ := strings.Cut(name, "/")
	for _, spelling := range []string{name, capitalized(name), strings.ToUpper(name),
		strings.ToUpper(area) + "/" + capitalized(place), capitalized(area) + "/" + strings.ToUpper(place)} {
		if zone, err := time.LoadLocation(spelling); err == nil && spelling != "Local" {
			return zone, nil
		}
	}
	return nil, errors.New(`is not a time zone; write a name such as "Europe/Paris" or "UTC"`)
}

var (
	word = lazy.Regexp(`[a-z]+`)
	// oddWords are the words in the names of zones that do not have just one capital at their start.
	oddWords = []string{"of", "es", "au", "McMurdo", "DumontDUrville"}
)

// capitalized spells a zone as most are spelled: America/Port_of_Spain.
func capitalized(name string) string {
	return word.ReplaceAllStringFunc(strings.ToLower(strings.ReplaceAll(name, " ", "_")), func(w string) string {
		if i := slices.IndexFunc(oddWords, func(odd string) bool { return strings.EqualFold(odd, w) }); i >= 0 {
			return oddWords[i]
		}
		return strings.ToUpper(w[:1]) + w[1:]
	})
}

// checkSchedules reports schedules whose queue does not exist, or whose hosts cannot agree.
func (c *Config) checkSchedules(root node) {
	for _, name := range slices.Sorted(maps.Keys(c.Schedules)) {
		queue, n := c.Schedules[name].Queue, root.key("schedules", name, "queue")
		if queue == "" {
			continue
		}
		refer(n, "queues", queue, c.Queues)
		q := c.Queues[queue]
		job := c.Schedules[name].Job
		// If the queue chooses the handler, the job's name is the program's own affair.
		if job != "" && !ValidJob(q.Route(job)) {
			root.key("schedules", name, "job").fail("%q is not a job name; %s", job, jobNameRule)
		} else {
			c.referToJob(root.key("schedules", name, "job"), queue, job)
		}
		b := c.Brokers[c.BucketBroker(queue)]
		if b.Kind != nil && !b.Kind.Values {
			n.fail("is on broker %s, which cannot store values, so hosts cannot agree who sends the message; "+
				"add a [store]", b.Name)
		}
	}
}
