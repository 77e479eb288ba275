package featuretest_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestARestoreTakesTheBrokerBackUnderARunningHost(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		ctx, a, values := t.Context(), s.Start("a"), s.Bucket("values")
		stagetest.OK(t, "Put()", values.Put(ctx, []byte("early"), []byte("1"), time.Hour))
		delayed := featuretest.Message("delayed", "", "0")
		delayed.NotBefore = time.Now().Add(time.Minute)
		a.Put(delayed)
		restore := s.Backup()

		stagetest.OK(t, "Delete()", values.Delete(ctx, []byte("early")))
		stagetest.OK(t, "Put()", values.Put(ctx, []byte("late"), []byte("2"), 0))
		a.Put(featuretest.Message("dies", "", "trap"))
		a.Ended("dies")
		a.Ended("delayed")
		restore()
		s.Pass(10 * time.Second)

		stagetest.Equal(t, "the early value", string(stagetest.Must(values.Get(ctx, []byte("early")))(t)), "1")
		_, err := values.Get(ctx, []byte("late"))
		stagetest.Equal(t, "the error for the late value", err, drivers.ErrNotFound)
		stagetest.Equal(t, "the dead letters", stagetest.Must(a.Queues(ctx))(t)[0].Dead, 0)
		stagetest.Equal(t, "the runs of the delayed message", len(stagetest.Must(a.Runs(ctx, ledger.Filter{ID: "delayed"}))(t)), 2)
		stagetest.Equal(t, "the reported restores", len(a.ProblemsOf(problems.Restored)), 1)
	})
}
