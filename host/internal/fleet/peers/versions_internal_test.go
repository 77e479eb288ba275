package peers

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask/asktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// serving returns the report of a host that serves a version of the job "job".
func serving(name, digest string, queues ...string) Report {
	r := report(name, "1")
	r.Handlers = map[string]string{"job": digest, "same": "0"}
	r.Changing = []string{}
	for _, q := range queues {
		r.Queues = append(r.Queues, HostQueue{Queue: q})
	}
	return r
}

func splitTexts(s *Survey) string {
	var texts []string
	for _, p := range s.Problems() {
		if p.Kind == problems.Split {
			texts = append(texts, p.Job+": "+p.Text)
		}
	}
	return strings.Join(texts, "\n")
}

func splitText(versions string) string {
	return "job: hosts serve different versions: " + versions + ". Deploy one version to all of them"
}

func TestSplits(t *testing.T) {
	c := asktest.Config()
	c.Queues["mail"] = config.Queue{Handler: "mail"}
	changing := serving("b", "2", "q")
	changing.Changing = []string{"job"}
	silent := serving("b", "2", "q")
	silent.Silent = true
	lacking := serving("b", "2", "q")
	delete(lacking.Handlers, "job")
	var many []Report
	for i := range 10 {
		many = append(many, serving(fmt.Sprint("h", i), fmt.Sprint(max(i, 4)), "q"))
	}
	for name, tt := range map[string]struct {
		all  []Report
		want string
	}{
		"equal": {[]Report{serving("a", "1", "q"), serving("b", "1", "q")}, ""},
		"different": {[]Report{serving("a", "0123456789abcdef", "q", "r"), serving("b", "2", "q", "r"), serving("c", "2", "q"), serving("d", "3", "own")},
			splitText("0123456789ab on a; 2 on b, c")},
		"no shared queue":        {[]Report{serving("a", "1", "q"), serving("b", "2", "r")}, ""},
		"a queue of another job": {[]Report{serving("a", "1", "q", "mail"), serving("b", "2", "r", "mail")}, ""},
		"spreading":              {[]Report{serving("a", "1", "q"), changing}, ""},
		"silent":                 {[]Report{serving("a", "1", "q"), silent}, ""},
		"without the job":        {[]Report{serving("a", "1", "q"), lacking}, ""},
		"many":                   {many, splitText("4 on h0, h1, h2, and 2 more; 5 on h5; 6 on h6; 7 on h7; and 2 more")},
	} {
		survey := Take(t.Context(), ask.Peers{Config: func() *config.Config { return c }}, tt.all...)
		checktest.Equal(t, "the problems of "+name, splitTexts(survey), tt.want)
	}
}

func TestSplitsOfOtherHosts(t *testing.T) {
	scenario(t, "waits for an older host's change", func(t *testing.T, s *site) {
		loaded := time.Now()
		older := func(q ask.Question) (any, error) {
			if q.History != nil {
				return []History{{Versions: []ledger.Version{{Job: "job", Digest: "2", Loaded: loaded}}}}, nil
			}
			r := serving("older", "2", "q")
			r.Changing = nil
			return r, nil
		}
		s.others(map[string]asktest.Host{"older": older, "newer": asktest.Answers(serving("newer", "1", "q"))})
		checktest.Equal(t, "the problems just after the change", splitTexts(Take(t.Context(), s.Peers)), "")
		time.Sleep(spreadTime)
		checktest.Equal(t, "the problems later", splitTexts(Take(t.Context(), s.Peers)), splitText("1 on newer; 2 on older"))
	})
	scenario(t, "lists few of 10,000 jobs", func(t *testing.T, s *site) {
		own, large := serving("own", "1", "q"), serving("large", "1", "q")
		for i := range 10_000 {
			job := fmt.Sprintf("%0200d", i)
			own.Handlers[job] = "1"
			large.Handlers[job] = fmt.Sprintf("%064d", i)
		}
		s.others(map[string]asktest.Host{"large": asktest.Answers(large)})
		all := Take(t.Context(), s.Peers, own).Problems()
		checktest.Equal(t, "the number of problems", len(all), maxSplits+1)
		checktest.Equal(t, "the last problem", all[len(all)-1].Text, "hosts serve different versions of more jobs: 9980 are not listed")
	})
}

func TestChanging(t *testing.T) {
	old := time.Now().Add(-spreadTime)
	got := Changing([]plugindir.Status{{Job: "old", Loaded: old}, {Job: "new", Loaded: time.Now()}, {Job: "broken"},
		{Job: "loading", Loaded: old, Pending: true}, {Job: "retried", Loaded: old, Pending: true, Error: "cannot read it"}})
	checktest.Equal(t, "Changing()", got, []string{"new", "loading"})
	checktest.Equal(t, "whether Changing() without handlers is nil", Changing(nil) == nil, false)
}

func TestBriefIsBounded(t *testing.T) {
	s := HostStatus{Worker: "w", Handlers: map[string]string{}}
	for i := range 10_000 {
		name := fmt.Sprintf("%0500d", i)
		s.Handlers[name] = "digest"
		s.Unready = append(s.Unready, name)
		s.Queues = append(s.Queues, HostQueue{Queue: name, Jobs: []metrics.Totals{{Job: "job"}}})
	}
	text, err := json.Marshal(Brief(s))
	if err != nil || len(text) > 100<<10 || strings.Contains(string(text), "digest") || strings.Contains(string(text), `"job"`) {
		t.Errorf("Brief() has %d bytes and the error %v, want less than 100 KiB with nothing by job", len(text), err)
	}
	checktest.Equal(t, "the last reason", Brief(s).Unready[maxBriefReasons], "and 9990 more reasons")
}

func TestSilentHostKeepsItsJobs(t *testing.T) {
	survey := func(second, ended int64, silent bool) *Survey {
		r := serving("a", "1", "q")
		r.Now = time.Unix(second, 0)
		r.Queues[0].Jobs = []metrics.Totals{{Outcomes: map[string]int64{"success": ended}}}
		r.Silent = silent
		if silent {
			r.HostStatus = Brief(r.HostStatus)
		}
		return &Survey{Gathered: ask.Gathered[Report]{Items: []Report{r}}, Rates: map[string]float64{}, taken: r.Now}
	}
	all := []*Survey{survey(1, 1000, false), survey(2, 0, true), survey(3, 1020, false), survey(4, 1030, false), survey(1000, 0, true)}
	for i, want := range []string{"1000 1 0", "1020 1 0", "1030 1 10", "0  0"} {
		s := all[i+1]
		s.Follow(all[i])
		got := fmt.Sprintf("%d %s %v", Ended(s.Items[0].Queue("q")), s.Items[0].Handlers["job"], s.Rates["q"])
		checktest.Equal(t, fmt.Sprint("the total, digest and rate of survey ", i+1), got, want)
	}
}

func TestRunOfACanaryComesFirst(t *testing.T) {
	canary := ledger.Row{Attempt: 1, Settlement: ledger.FellBack, Finished: time.Unix(1, 0)}
	for _, attempt := range []int{0, 1} { // 0: it was cancelled before the serving version could start
		end := ledger.Row{Attempt: attempt, Settlement: ledger.Acked, Finished: time.Unix(2, 0)}
		checktest.Equal(t, fmt.Sprint("the order of an end with attempt ", attempt), lastAttemptFirst(end, canary), -1)
	}
}
