package worker

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
)

func TestWhichBacklogsAreLong(t *testing.T) {
	for name, c := range map[string]struct {
		waiting, perSample, running, hosts int
		refilled, mixed                    bool
		after                              time.Duration
		want                               string
	}{
		"83 minutes":                {waiting: 5000, perSample: 10, after: firstForecast, want: "long"},
		"83 minutes, too early":     {waiting: 5000, perSample: 10, after: sampleEvery},
		"83 minutes, much later":    {waiting: 5000, perSample: 10, after: LongWait, want: "overdue"},
		"83 minutes, over":          {waiting: 5000, perSample: 10, after: 84 * time.Minute},
		"20 minutes, not yet clear": {waiting: 1200, perSample: 10, after: firstForecast},
		"20 minutes":                {waiting: 1200, perSample: 10, after: 10 * time.Minute, want: "long"},
		"10 minutes":                {waiting: 600, perSample: 10, after: 2 * time.Minute},
		"ten hosts":                 {waiting: 5000, perSample: 10, hosts: 10, after: 2 * time.Minute},
		"many long runs":            {waiting: 500, running: 64, after: firstForecast},
		"one endless run":           {waiting: 1, running: 1, after: LongWait, want: "overdue"},
		"always a short wait":       {waiting: 100, perSample: 10, refilled: true, after: time.Hour},
		"partly paused":             {waiting: 5000, perSample: 10, mixed: true, after: 5 * time.Minute},
	} {
		q := &queue{}
		q.openBacklogs()
		s := sample{at: time.Now(), waiting: c.waiting, running: int64(c.running), mixed: c.mixed}
		for range c.after/sampleEvery + 1 {
			q.backlogs.add(map[trendKey]sample{{admit.Line{Class: admit.ForHosts}, true}: s})
			s.at = s.at.Add(sampleEvery)
			s.begun += int64(c.perSample)
			if !c.refilled {
				s.waiting -= c.perSample
			}
		}
		got := ""
		for _, b := range (&Worker{queues: map[string]*queue{"q": q}}).Backlogs("q", c.hosts) {
			got += map[bool]string{false: "long", true: "overdue"}[b.Overdue]
		}
		if got != c.want {
			t.Errorf("%s: the backlog is %q, want %q", name, got, c.want)
		}
	}
}

func TestMajority(t *testing.T) {
	for names, want := range map[string]string{"": "", "a": "a", "ab": "", "bab": "b", "aabb": "", "abcbb": "b", "abccc": "c"} {
		if got := majority(strings.Split(names, "")); got != want {
			t.Errorf("majority(%s) = %q, want %q", names, got, want)
		}
	}
}
