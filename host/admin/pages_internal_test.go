package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

func TestPagesOfHandlers(t *testing.T) {
	all := []plugindir.Status{{Job: "a", Customer: "ACME Ltd"}, {Job: "b", State: plugindir.Broken, Error: "no memory"}, {Job: "c", Plan: "free"},
		{Job: "d", Plan: "free"}, {Job: "e", Plan: "free"}}
	for _, tt := range []struct {
		sel         selection
		items, next string
		total       int
	}{
		{selection{}, "abcde", "", 5},
		{selection{limit: 2}, "ab", "b", 5},
		{selection{limit: 2, after: "bb"}, "cd", "d", 5}, // a handler that was removed meanwhile
		{selection{limit: 1, after: "d"}, "e", "", 5},
		{selection{after: "z"}, "", "", 5},
		{selection{search: "free", limit: 1, after: "c"}, "d", "d", 3},
		{selection{search: "acme"}, "a", "", 1},
		{selection{search: "broken"}, "b", "", 1},
		{selection{search: "memory"}, "b", "", 1},
	} {
		page := pageOf(tt.sel, all, func(h plugindir.Status) string { return h.Job }, tt.sel.findsHandler)
		items := ""
		for _, h := range page.Items {
			items += h.Job
		}
		if items != tt.items || page.Next != tt.next || page.Total != tt.total || page.Items == nil {
			t.Errorf("%+v: %q of %d, next %q; want %q of %d, next %q", tt.sel, items, page.Total, page.Next, tt.items, tt.total, tt.next)
		}
	}
}

func TestLiveOverviewHasTheNotableHandlers(t *testing.T) {
	o := host.Overview{Queues: []host.QueueOverview{{}}, Problems: make([]host.Problem, 1)}
	o.Problems[0].Job = "b"
	for job := range strings.SplitSeq("abcdef", "") {
		o.Handlers = append(o.Handlers, host.HandlerOverview{Status: plugindir.Status{Job: job}})
		o.Serving = append(o.Serving, host.ModuleOverview{Job: job})
		o.Queues[0].Jobs = append(o.Queues[0].Jobs, metrics.Totals{Job: job})
	}
	o.Handlers[5].Error = "refused"
	o.Handlers[4].CanaryPercent = 10
	o.Handlers[3].LastErrorAt = time.Now()
	for limit, want := range map[int]string{1: "f", 2: "ef", 3: "def"} {
		page := withNotable(o, limit)
		got := ""
		for _, h := range page.Handlers {
			got += h.Job
		}
		if got != want || page.Total != 6 || len(page.Serving) != limit+1 || len(page.Queues[0].Jobs) != limit+1 {
			t.Errorf("limit %d: %+v; want the handlers %s of 6, and the versions and totals of these and b", limit, page, want)
		}
	}
}
