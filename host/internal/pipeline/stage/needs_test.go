package stage_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// noting returns a stage with the conditions of s. Each function notes a letter for itself.
func noting(s stage.Stage, calls *strings.Builder) stage.Stage {
	asks := func(letter string) func(context.Context, *stage.Attempt) *stage.Answer {
		return func(context.Context, *stage.Attempt) *stage.Answer { calls.WriteString(letter); return nil }
	}
	s.Arrive, s.BeforeAdmission, s.BeforeRun, s.Recall = asks("a"), asks("b"), asks("r"), asks("R")
	s.AfterRun = func(*stage.Attempt) { calls.WriteString("f") }
	s.Publish = func(context.Context, *stage.Attempt) error { calls.WriteString("P"); return nil }
	s.Persist = func(*stage.Attempt) *stage.End { calls.WriteString("p"); return nil }
	s.BeforeSettle = func([]*stage.Attempt, time.Time) []error { calls.WriteString("s"); return nil }
	s.Describe = func(*stage.Attempt, *ledger.Row) { calls.WriteString("d") }
	s.Settled = func(*stage.Attempt) { calls.WriteString("e") }
	return s
}

func TestMessagesSkipStages(t *testing.T) {
	const all, rare = "abrRfPpsde", "RP"
	hasPlan := func(a *stage.Attempt) bool { return a.Handler.Plan != "" }
	byHeader, byHandler := stage.Stage{Headers: []string{"One", "Two"}}, stage.Stage{Uses: hasPlan}
	byBoth := stage.Stage{Headers: byHeader.Headers, Uses: hasPlan}
	for name, tc := range map[string]struct {
		stage  stage.Stage
		header string
		plans  []string // of the versions that the attempt gets
		want   string
	}{
		"no conditions":                   {stage.Stage{}, "Other", []string{""}, all},
		"another header":                  {byHeader, "Other", []string{""}, rare},
		"a header in another spelling":    {byHeader, "tWO", []string{""}, all},
		"another handler":                 {byHandler, "One", []string{""}, "a" + rare},
		"the handler":                     {byHandler, "Other", []string{"basic"}, all},
		"only the header":                 {byBoth, "One", []string{"", ""}, all},
		"only the handler":                {byBoth, "Other", []string{"basic"}, all[1:]},
		"a later version":                 {byHandler, "Other", []string{"", "basic"}, all},
		"an earlier version":              {byHandler, "Other", []string{"basic", ""}, all},
		"an end before the handler's use": {byBoth, "Other", nil, all[1:]},
	} {
		var calls strings.Builder
		l := stage.List{{}, noting(tc.stage, &calls), {Uses: hasPlan}}
		a := &stage.Attempt{Delivery: &drivers.Delivery{Headers: drivers.Header{tc.header: {"x"}}}}
		l.Select(a)
		l.Arrive(t.Context(), a)
		for _, plan := range tc.plans {
			a.Handler = &config.Handler{Plan: plan}
			l.Use(a)
		}
		l.BeforeAdmission(t.Context(), a)
		l.BeforeRun(t.Context(), a)
		l.Recall(t.Context(), a)
		l.AfterRun(a)
		checktest.OK(t, "Publish()", l.Publish(t.Context(), a))
		l.Persist(a)
		l.BeforeSettle([]*stage.Attempt{a}, time.Now())
		l.Describe(a, nil)
		l.Settled(a)
		checktest.Equal(t, name, calls.String(), tc.want)
		checktest.Equal(t, name+": Skips()", a.Skips(1), !strings.Contains(tc.want, "b"))
	}
}

func TestOneMessageOfABatchBringsItsStage(t *testing.T) {
	var calls strings.Builder
	l := stage.List{noting(stage.Stage{Headers: []string{"One"}}, &calls)}
	var batch []*stage.Attempt
	for _, header := range []string{"Other", "One", "Other"} {
		a := &stage.Attempt{Delivery: &drivers.Delivery{Headers: drivers.Header{header: {"x"}}}}
		l.Select(a)
		l.Use(a)
		batch = append(batch, a)
	}
	l.BeforeSettle(batch, time.Now())
	checktest.Equal(t, "the calls", calls.String(), "s")
}

func TestPlainMessages(t *testing.T) {
	for header, want := range map[string]bool{abi.HeaderID: true, abi.HeaderJob: true, "Guest": true, "traceparent": true,
		abi.HeaderParent: false, "guesthand-ticket": false} {
		a := &stage.Attempt{Delivery: &drivers.Delivery{Headers: drivers.Header{header: {"x"}, "Tenant": {"y"}}}}
		checktest.Equal(t, "Plain() before Select", a.Plain(), false)
		stage.List{}.Select(a)
		checktest.Equal(t, "Plain() with "+header, a.Plain(), want)
	}
}

func TestLongestList(t *testing.T) {
	var calls strings.Builder
	l := append(make(stage.List, 63), noting(stage.Stage{}, &calls))
	checktest.OK(t, "Check() of 64 stages", l.Check())
	l.Settled(&stage.Attempt{})
	checktest.Equal(t, "the calls of the last stage", calls.String(), "e")
	if append(l, stage.Stage{}).Check() == nil {
		t.Error("Check() accepts 65 stages")
	}
}
