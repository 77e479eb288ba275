package featuretest_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestARestoreTakesTheBrokerBackUnderARunningHost(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		ctx, a, values := t.Context(), s.Start("a"), s.Bucket("values")
		checktest.OK(t, "Put()", values.Put(ctx, []byte("early"), []byte("1"), time.Hour))
		delayed := featuretest.Message("delayed", "", "0")
		delayed.NotBefore = time.Now().Add(time.Minute)
		a.Put(delayed)
		restore := s.Backup()

		checktest.OK(t, "Delete()", values.Delete(ctx, []byte("early")))
		checktest.OK(t, "Put()", values.Put(ctx, []byte("late"), []byte("2"), 0))
		a.Put(featuretest.Message("dies", "", "trap"))
		a.Ended("dies")
		a.Ended("delayed")
		restore()
		s.Pass(10 * time.Second)

		checktest.Equal(t, "the early value", string(checktest.Must(values.Get(ctx, []byte("early")))(t)), "1")
		_, err := values.Get(ctx, []byte("late"))
		checktest.Equal(t, "the error for the late value", err, drivers.ErrNotFound)
		checktest.Equal(t, "the dead letters", checktest.Must(a.Queues(ctx))(t)[0].Dead, 0)
		checktest.Equal(t, "the runs of the delayed message", len(checktest.Must(a.Runs(ctx, ledger.Filter{ID: "delayed"}))(t)), 2)
		checktest.Equal(t, "the reported restores", len(a.ProblemsOf(problems.Restored)), 1)
	})
}
