package worker

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/metrics"
	"github.com/guesthand/guesthand/host/plugindir"
)

type noMarks struct{}

func (noMarks) Has(string, string) bool { return false }
func (noMarks) Done(string, string)     {}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// workWith runs a worker with one more rule until the test ends. ended gets the id and outcome of each message.
func workWith(t *testing.T, rule admit.Rule, ended chan<- string) (*Worker, drivers.Queue) {
	c, dir, quiet := config.Defaults(), t.TempDir(), slog.New(slog.DiscardHandler)
	c.Customer = "header:Tenant"
	c.Brokers["b"] = config.Broker{Kind: &drivers.Kind{}}
	c.Queues["q"] = config.Queue{Name: "q", Broker: "b", Concurrency: 1}
	current := func() *config.Config { return c }
	e := must(engine.New(engine.Options{Logger: quiet}))(t)
	hosttest.Install(t, dir, "job", hosttest.Noop(t))
	plugins := must(plugindir.Open(plugindir.Options{Dir: dir, Engine: e, Config: current, Logger: quiet}))(t)
	broker := must(memdriver.Open(t.Context(), memdriver.Options{}))(t)
	q := must(broker.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true}))(t)
	w := New(Options{Config: current, Plugins: plugins, Pauses: must(OpenPauses(filepath.Join(t.TempDir(), "pauses.json")))(t),
		Metrics: metrics.New(""), Logger: quiet, Bucket: func(string, *config.Handler) drivers.Bucket { return nil },
		OnEnd: func(_ string, d *drivers.Delivery, outcome, _ string) { ended <- d.ID + " " + outcome }})
	w.rooms.Rules = append(w.rooms.Rules, rule)
	if err := w.Add(t.Context(), c.Queues["q"], q, noMarks{}); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		if err := plugins.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	running.Go(func() { w.Run(t.Context()) })
	t.Cleanup(func() {
		running.Wait()
		plugins.Close()
		for _, err := range []error{broker.Close(context.Background()), e.Close(context.Background())} {
			if err != nil {
				t.Error(err)
			}
		}
	})
	hosttest.Eventually(t, time.Minute, "the handler", func() bool { return w.HasHandler("job") })
	return w, q
}

// The worker knows no rule by name. A throwaway rule holds, puts back and ends messages, and they are listed as such.
func TestOneMoreRule(t *testing.T) {
	free, givenBack, ended := make(chan struct{}), make(chan bool, 1), make(chan string, 4)
	hold := func(ctx context.Context) (admit.Place, bool) {
		select {
		case <-free:
			return func(ran bool) { givenBack <- ran }, true
		case <-ctx.Done():
			return nil, false
		}
	}
	answers := map[string]*admit.Wait{
		"held":   {Why: "pool", Hold: hold, For: time.Hour},
		"away":   {Why: "debounce", Until: time.Now().Add(time.Hour)},
		"merged": {Why: "merged", Needless: true},
	}
	w, q := workWith(t, func(_ context.Context, m *admit.Message, _ time.Time) (admit.Place, *admit.Wait) {
		return nil, answers[m.ID]
	}, ended)
	for _, id := range []string{"held", "away", "merged", "plain"} {
		m := drivers.Message{ID: id, Job: "job", Headers: drivers.Header{"Tenant": {"of " + id}}}
		if err := q.Send(t.Context(), []drivers.Message{m})[0].Err; err != nil {
			t.Fatal(err)
		}
	}
	got := slices.Sorted(slices.Values([]string{<-ended, <-ended}))
	if !slices.Equal(got, []string{"merged merged", "plain success"}) {
		t.Errorf("ended: %q", got)
	}
	var all []Waiting
	hosttest.Eventually(t, time.Minute, "a message here and one at the broker", func() bool {
		_, all = w.Held(ledger.Filter{})
		return len(all) == 2 && all[0].Here && !all[1].Here
	})
	for _, one := range all {
		if one.Why != Why(answers[one.ID].Why) || one.Customer != "of "+one.ID || one.WhySince.Before(one.Since) {
			t.Errorf("listed: %+v", one)
		}
	}
	close(free)
	if got, ran := <-ended, <-givenBack; got != "held success" || !ran {
		t.Errorf("ended: %q; its place was used: %t", got, ran)
	}
}
