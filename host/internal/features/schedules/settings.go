package schedules

import (
	_ "embed"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/schedule"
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
	if !config.ValidName(s.Name) {
		n.Fail("is not a schedule name; %s", config.QueueNameRule)
	}
	var every time.Duration
	var spec, payload, overlap string
	skipFor := defaultSkipFor
	zone := time.UTC
	given := n.Table(config.Fields{
		"cron":     config.Text(&spec, "0 6 * * 1-5"),
		"every":    config.DurationFrom(&every, time.Second),
		"timezone": config.Parsed(&zone, "Europe/Paris", loadZone),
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
		}
	case spec != "":
		var err error
		if s.Times, err = schedule.Cron(spec, zone); err != nil {
			n.Key("cron").Fail("%q %v", spec, err)
		}
		for _, doubt := range s.Times.Doubts() {
			n.Key("cron").Warn("%q %s", spec, doubt)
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
	return nil, errZone
}

var errZone = errors.New(`is not a time zone; write a name such as "Europe/Paris" or "UTC"`)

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
