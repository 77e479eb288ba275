package feature_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

func TestErasureMeansOnlyWhatWasThereAtItsTime(t *testing.T) {
	at := time.Now().Truncate(time.Millisecond)
	e := feature.Erasure{Customer: "eve", At: at, Limit: api.Caller{Places: []string{"q/job"}}}
	site := stagetest.New(t, "customer = 'header:Customer'", "")
	for _, tc := range []struct {
		customer, job string
		after         time.Duration
		want          bool
	}{{"eve", "job", 0, true}, {"eve", "job", 1, false}, {"eve", "other", 0, false}, {"acme", "job", 0, false}} {
		d := &drivers.Delivery{Job: tc.job, Headers: drivers.Header{"Customer": {tc.customer}}, EnqueuedAt: at.Add(tc.after)}
		run := &ledger.Row{Queue: "q", Job: tc.job, Customer: tc.customer, Finished: at.Add(tc.after)}
		checktest.Equal(t, fmt.Sprintf("HasMessage() and HasRun() for %+v", tc),
			[]bool{e.HasMessage(site.Attempt(drivers.Delivery{}).Queue, d), e.HasRun(run, false)}, []bool{tc.want, tc.want})
	}
	e.Note("queue %s", "q")
	e.Note("queue q")
	checktest.Equal(t, "the notes", e.Notes, []string{"queue q"})
}

func TestOnlyAHostThatLacksSomethingInUseIsAProblem(t *testing.T) {
	s := stagetest.New(t, "", "")
	b := s.Bucket(membership.Bucket)
	board := `{"hosts":[{"id":"old"},{"id":"new"},{"id":"damaged"}]}`
	for key, value := range map[string]string{"board": board, "host.old": `{"worker":"old"}`, "host.new": `{"worker":"new","Knows":true}`,
		"host.damaged": `{"worker":"damaged","Knows":7}`} {
		checktest.OK(t, "Put()", b.Put(t.Context(), []byte(key), []byte(value), 0))
	}
	inUse := false
	older := feature.Older{Says: "ignores it", Lacks: feature.Lacks(func(e struct{ Knows bool }) bool { return !e.Knows }),
		InUse: func(context.Context, *feature.Site) bool { return inUse }}
	site := &feature.Site{Config: s.Host.Config, Declared: []feature.Store{{}, {Older: older}},
		Peers: ask.Peers{Fleets: map[string]*membership.Fleet{"b": membership.New(membership.Options{Bucket: b})}}}
	checktest.Equal(t, "Check()", fmt.Sprint(older.Check(t.Context(), site, "b")),
		"host old runs an older guesthand, which ignores it; upgrade all hosts first")
	checktest.Equal(t, "the problems while it is not in use", site.OlderHosts(t.Context()), nil)
	inUse = true
	found := site.OlderHosts(t.Context())
	checktest.Equal(t, "the problems", []any{len(found), found[0].Workers}, []any{1, []string{"old"}})
	b.Fail(drivers.ErrFull)
	checktest.Equal(t, "Check() without the broker", errors.Is(older.Check(t.Context(), site, "b"), drivers.ErrFull), true)
}
