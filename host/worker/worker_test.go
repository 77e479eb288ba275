package worker_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/worker"
)

type noMarks struct{}

func (noMarks) Has(string, string) bool { return false }
func (noMarks) Done(string, string)     {}

// A program that builds its own worker from the released names gets the stages too.
func TestReleasedWorkerRunsAMessage(t *testing.T) {
	s := stagetest.New(t, "", "")
	ended := make(chan string, 1)
	w := worker.New(worker.Options{Config: s.Host.Config, Plugins: s.Host.Plugins, Metrics: metrics.New(""), Logger: s.Log.Logger(),
		Pauses:  checktest.Must(worker.OpenPauses(filepath.Join(t.TempDir(), "pauses.json")))(t),
		Bucket:  func(string, *config.Handler) drivers.Bucket { return nil },
		OnEnd:   func(_ string, d *drivers.Delivery, outcome, _ string) { ended <- d.ID + " " + outcome },
		Results: map[string]drivers.ResultStore{"q": backend(func([]drivers.TaskResult) { s.Log.Logger().Info("stored a result") })}})
	checktest.OK(t, "Add", w.Add(t.Context(), s.Config.Queues["q"], s.Queues["q"], noMarks{}))
	checktest.OK(t, "Send", w.Metered("q").Send(t.Context(), []drivers.Message{{ID: "m", Job: "job"}})[0].Err)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	go func() {
		defer stop()
		select {
		case got := <-ended:
			checktest.Equal(t, "the end", got, "m success")
		case <-ctx.Done():
		}
	}()
	w.Run(ctx)
	w.Close()
	checktest.Equal(t, "Settled()", w.Settled(), 1)
	s.Log.Expect(t, "stored a result")
}

type backend func([]drivers.TaskResult)

func (b backend) StoreResults(_ context.Context, results []drivers.TaskResult) error {
	b(results)
	return nil
}
