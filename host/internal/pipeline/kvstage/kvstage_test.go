package kvstage_test

import (
	"errors"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/kvstage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/kv"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func begin(t *testing.T) (*stagetest.Site, *stagetest.Bucket, *stage.Attempt, kv.Planner) {
	s := stagetest.New(t, "", "")
	bucket := s.Bucket("values")
	a := s.Attempt(drivers.Delivery{})
	a.Input.Bucket = bucket
	stagetest.GoesOn(t, "BeforeRun()", kvstage.Stage().BeforeRun(t.Context(), a))
	return s, bucket, a, a.Input.Bucket.(kv.Planner)
}

func end(t *testing.T, a *stage.Attempt, e abi.End) {
	t.Helper()
	checktest.Equal(t, "Persist()", kvstage.Stage().Persist(stagetest.Ran(a, engine.Result{End: e})), nil)
}

func value(t *testing.T, b drivers.Bucket, key string) string {
	text, err := b.Get(t.Context(), []byte(key))
	if errors.Is(err, drivers.ErrNotFound) {
		return "absent"
	}
	checktest.OK(t, "Get()", err)
	return string(text)
}

func TestChangesFollowTheVerdict(t *testing.T) {
	for _, tc := range []struct {
		end  abi.End
		want string
	}{
		{stagetest.Returned(abi.Success), "success"},
		{stagetest.Returned(abi.Retry), "retry"},
		{abi.End{Cause: abi.Timeout}, "retry"},
		{stagetest.Returned(abi.Permanent), "dead"},
		{stagetest.Returned(abi.Reject), "dead"},
		{abi.End{Cause: abi.Cancelled}, "dead"},
		{abi.End{Cause: abi.LeaseLost}, "absent"},
	} {
		_, bucket, a, planner := begin(t)
		for _, verdict := range []kv.Verdict{kv.Success, kv.Retry, kv.Dead} {
			planner.Plan(verdict, kv.Change{Key: "k", Value: []byte("replaced")})
			planner.Plan(verdict, kv.Change{Key: "k", Value: []byte(verdict)})
		}
		end(t, a, tc.end)
		checktest.Equal(t, "the value after "+tc.end.Word(), value(t, bucket, "k"), tc.want)
	}
}

func TestADiscardedRunCountsAsARetry(t *testing.T) {
	_, bucket, a, planner := begin(t)
	for _, verdict := range []kv.Verdict{kv.Success, kv.Retry, kv.Dead} {
		planner.Plan(verdict, kv.Change{Key: "k", Value: []byte(verdict)})
	}
	stage.List{kvstage.Stage()}.Discard(stagetest.Ran(a, engine.Result{End: stagetest.Returned(abi.Permanent)}))
	checktest.Equal(t, "the value after Discard()", value(t, bucket, "k"), "retry")
}

func TestOnlyTheExpectedValueExpires(t *testing.T) {
	_, bucket, a, planner := begin(t)
	for key, text := range map[string]string{"deleted": "mine", "kept": "mine", "taken": "another's"} {
		checktest.OK(t, "Put()", bucket.Put(t.Context(), []byte(key), []byte(text), 0))
	}
	for key, ttl := range map[string]time.Duration{"deleted": 0, "kept": time.Hour, "taken": 0, "gone": time.Hour} {
		planner.Plan(kv.Success, kv.Change{Key: key, Value: []byte("mine"), TTL: ttl, Expires: true})
	}
	end(t, a, stagetest.Returned(abi.Success))
	for key, want := range map[string]string{"deleted": "absent", "kept": "mine", "taken": "another's", "gone": "absent"} {
		checktest.Equal(t, "the value of "+key, value(t, bucket, key), want)
	}
}

func TestAFailingStoreLeavesTheOutcome(t *testing.T) {
	for _, err := range []error{errors.New("the store is down"), drivers.ErrQuota} {
		s, bucket, a, planner := begin(t)
		planner.Plan(kv.Success, kv.Change{Key: "k"})
		bucket.Fail(err)
		end(t, a, stagetest.Returned(abi.Success))
		s.Log.Expect(t, "could not change stored values")
	}
}
