package schedules

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
)

func TestMeaningOfADefinition(t *testing.T) {
	for fields, want := range map[string]string{
		`"every":"1s"`: "every 1s last false 24h0m0s 1s",
		`"every":"1m","overlap":"allow","missed":"all"`:                "every 1m0s all false 24h0m0s 1m0s",
		`"cron":"@daily","timezone":"Europe/Paris","overlap":"skip"`:   "@daily Europe/Paris last true 24h0m0s 24h0m0s",
		`"cron":"0 0 1 1,2,3 *","overlap":"skip","skip_for":"none"`:    "0 0 1 1,2,3 * UTC last true 0s 672h0m0s",
		`"cron":"0,50,51 * * * *","overlap":"skip","skip_for":"90s"`:   "0,50,51 * * * * UTC last true 1m30s 1m0s",
		`"every":"1s","overlap":"wait"`:                                `overlap is "wait"; write allow or skip`,
		`"every":"1s","skip_for":"1h"`:                                 "skip_for needs overlap skip",
		`"every":"1s","overlap":"skip","skip_for":"0s"`:                `skip_for is "0s"; write whole seconds, such as 30s, 10m, 2h or 1d`,
		`"every":"1s","queue":""`:                                      "a schedule needs a queue and a job",
		`"every":"1s","job":""`:                                        "a schedule needs a queue and a job",
		`"every":"` + strings.Repeat("0", 254) + `1m","missed":"none"`: "every 1m0s none false 24h0m0s 1m0s",
	} {
		var d Definition
		checktest.OK(t, "reading the definition", json.Unmarshal([]byte(`{"queue":"q","job":"j",`+fields+"}"), &d))
		s, err := d.parse("s")
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s %s %t %s %s", s.Times, s.Missed, s.Skip, s.SkipFor, s.Times.ShortestGap(time.Unix(1e9, 0)))
		}
		checktest.Equal(t, "the meaning of "+fields, got, want)
	}
}

func TestBoundsOfADefinition(t *testing.T) {
	d := Definition{Queue: "q", Job: "j", Every: "1s", Headers: drivers.Header{"Name": {"a", "bc"}}}
	for name, want := range map[string]error{
		strings.Repeat("n", 128): nil, strings.Repeat("n", 129): drivers.ErrInvalid, "a b": drivers.ErrInvalid,
	} {
		if _, err := d.parse(name); !errors.Is(err, want) {
			t.Errorf("parse(%q) = %v, want %v", name, err, want)
		}
	}
	d.Payload = make([]byte, MaxContent-27)
	checktest.OK(t, "checkContent() at the bound", d.checkContent())
	d.Payload = append(d.Payload, 0)
	checktest.Equal(t, "one more byte is too large", errors.Is(d.checkContent(), drivers.ErrTooLarge), true)
	for _, wrong := range []Definition{{Headers: drivers.Header{"Schedule-Time": {"now"}}}, {Customer: "a\nb"}} {
		checktest.Equal(t, fmt.Sprintf("%+v is invalid", wrong), errors.Is(wrong.checkContent(), drivers.ErrInvalid), true)
	}
}

func parseSettings(lines string) (*config.Config, error) {
	const top = `brokers = { b.driver = "memory", bare.driver = "bare" }
queues = { q.broker = "b", bare.broker = "bare", one = { broker = "b", handler = "h" } }
[schedules]
`
	return config.Parse("config.toml", []byte(top+lines), os.LookupEnv, []*drivers.Kind{&memdriver.Kind, {Name: "bare"}}, settings)
}

func TestSchedulesOfTheConfiguration(t *testing.T) {
	for keys, want := range map[string]string{
		`every = "10s", payload = "p", missed = "all"`:    "every 10s p all false 0s",
		`cron = "0 6 * * 1-5", timezone = "europe/paris"`: "0 6 * * 1-5 Europe/Paris  last false 0s",
		`every = "1s", overlap = "skip"`:                  "every 1s  last true 24h0m0s",
		`every = "1s", overlap = "skip", skip_for = "1h"`: "every 1s  last true 1h0m0s",
		`every = "1s", skip_for = "1h"`:                   `every 1s  last false 0s; has no effect without overlap = "skip"`,
		`every = "1s", timezone = "UTC"`:                  "every 1s  last false 0s; has no effect with every",
		`cron = "*/90 0 1 1 *"`:                           `*/90 0 1 1 * UTC  last false 0s; "*/90 0 1 1 *" does not come every 90 minutes`,
	} {
		c := checktest.Must(parseSettings(`s = { queue = "q", job = "j", ` + keys + " }"))(t)
		s := c.Schedules["s"]
		got := fmt.Sprintf("%s %s %s %t %s", s.Times, s.Payload, s.Missed, s.Skip, s.SkipFor)
		for _, w := range c.Warnings {
			if strings.HasPrefix(w.Key, "schedules.") {
				got += "; " + w.Text
			}
		}
		if !strings.HasPrefix(got, want) || strings.Contains(got, ";") != strings.Contains(want, ";") {
			t.Errorf("%s gives %q, want %q", keys, got, want)
		}
	}
}

func TestWrongSchedulesOfTheConfiguration(t *testing.T) {
	for line, want := range map[string]string{
		`"a b" = { queue = "q", job = "j", every = "1s" }`:                               "is not a schedule name",
		`s = { job = "j", every = "1s" }`:                                                "has no queue",
		`s = { queue = "q", every = "1s" }`:                                              "has no job",
		`s = { queue = "q", job = "j" }`:                                                 "needs either cron",
		`s = { queue = "q", job = "j", every = "1s", cron = "@daily" }`:                  "but not both",
		`s = { queue = "q", job = "j", cron = "0 6" }`:                                   "2 of 5 fields",
		`s = { queue = "q", job = "j", every = "1s", overlap = "skip", missed = "all" }`: "contradicts",
		`s = { queue = "absent", job = "j", every = "1s" }`:                              "absent",
		`s = { queue = "bare", job = "j", every = "1s" }`:                                "is on broker bare, which cannot store values",
		`s = { queue = "q", job = "a b", every = "1s" }`:                                 `"a b" is not a job name`,
		`s = { queue = "one", job = "a b", every = "1s" }`:                               "",
		`s = { queue = "one", job = "a ", every = "1s" }`:                                "is not a job name",
		`s = { queue = "one", job = "a\tb", every = "1s" }`:                              "is not a job name",
	} {
		_, err := parseSettings(line)
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "\n") {
			t.Errorf("%s gives %v, want only %q", line, err, want)
		}
	}
}
