package celeryresults_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/pipeline/celeryresults"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// backend stands in for Celery's result backend.
type backend struct {
	err     error
	results []drivers.TaskResult
}

func (b *backend) StoreResults(_ context.Context, results []drivers.TaskResult) error {
	b.results = results
	return b.err
}

func newStage(queue string) (stage.Stage, *backend) {
	b := &backend{}
	return celeryresults.New(map[string]drivers.ResultStore{queue: b}).Stage(), b
}

func written(state string) []byte {
	return []byte(`{"state":"` + state + `","results":[{"key":"k","value":"v","seconds":9}]}`)
}

func TestOnlyQueuesWithABackend(t *testing.T) {
	s := stagetest.New(t, "", "")
	for queue, want := range map[string]drivers.Header{"q": {"A": {"b"}, "Guesthand-Results": {"host"}}, "other": {"A": {"b"}}} {
		results, b := newStage(queue)
		a := s.Attempt(drivers.Delivery{Headers: drivers.Header{"A": {"b"}}})
		stagetest.GoesOn(t, "BeforeRun()", results.BeforeRun(t.Context(), a))
		checktest.Equal(t, "the handler's headers", a.Input.Headers, want)
		checktest.Equal(t, "the message's headers", a.Headers, drivers.Header{"A": {"b"}})
		checktest.Equal(t, "Persist()", results.Persist(stagetest.Ran(a, engine.Result{End: abi.End{Cause: abi.Cancelled}})), nil)
		checktest.Equal(t, "a result is stored for the queue "+queue, b.results != nil, queue == "q")
	}
	checktest.Equal(t, "a host without backends has the stage", celeryresults.New(nil).Stage().Persist != nil, false)
}

func TestWrittenResultsNeedTheSameState(t *testing.T) {
	s := stagetest.New(t, "", "")
	own := []drivers.TaskResult{{Key: "k", Value: "v", Keep: 9 * time.Second}}
	for _, tc := range []struct {
		end   abi.End
		state string
		want  []drivers.TaskResult
	}{
		{stagetest.Returned(abi.Success), "SUCCESS", own},
		{stagetest.Returned(abi.Retry), "RETRY", own},
		{stagetest.Returned(abi.Permanent), "FAILURE", own},
		{abi.End{Cause: abi.Cancelled}, "REVOKED", own},
		{abi.End{Cause: abi.Interrupted}, "SUCCESS", nil},
		{stagetest.Returned(abi.Success), "RETRY", nil},
		{abi.End{Cause: abi.LeaseLost}, "FAILURE", nil},
	} {
		results, b := newStage("q")
		a := stagetest.Ran(s.Attempt(drivers.Delivery{}), engine.Result{End: tc.end, Output: written(tc.state)})
		checktest.Equal(t, "Persist()", results.Persist(a), nil)
		checktest.Equal(t, fmt.Sprintf("the results of %+v that wrote %s", tc.end, tc.state), b.results, tc.want)
	}
}

func TestHostStoresErrors(t *testing.T) {
	s := stagetest.New(t, "", "")
	const chained = `[[],{},{"chain":[{"options":{"task_id":"next"}},{}],"chord":{"options":{"task_id":"body"}}}]`
	for _, tc := range []struct {
		delivery drivers.Delivery
		end      stage.End
		want     []string
	}{
		{drivers.Delivery{Payload: []byte("[1]")}, stage.DeadLetter("why"), []string{"m FAILURE TaskError [why]"}},
		{drivers.Delivery{Headers: drivers.Header{"id": {"own"}}, Payload: []byte(chained)}, stage.Cancelled(""), []string{
			"next REVOKED TaskRevokedError [cancelled]", "body REVOKED TaskRevokedError [cancelled]", "own REVOKED TaskRevokedError [cancelled]"}},
		{drivers.Delivery{Headers: drivers.Header{"ignore_result": {"True"}}}, stage.DeadLetter("why"), nil},
	} {
		results, b := newStage("q")
		a := s.Attempt(tc.delivery)
		a.SetEnd(tc.end)
		checktest.Equal(t, "Persist()", results.Persist(a), nil)
		var got []string
		for _, r := range b.results {
			var value struct {
				ID     string `json:"task_id"`
				Status string
				Result struct {
					Type    string   `json:"exc_type"`
					Message []string `json:"exc_message"`
				}
			}
			checktest.OK(t, "reading a result", json.Unmarshal([]byte(r.Value), &value))
			checktest.Equal(t, "the key and its time", fmt.Sprint(r.Key, " ", r.Keep), drivers.TaskResultPrefix+value.ID+" 24h0m0s")
			got = append(got, fmt.Sprintf("%s %s %s %s", value.ID, value.Status, value.Result.Type, value.Result.Message))
		}
		checktest.Equal(t, "the results", got, tc.want)
	}
}

func TestBackendFails(t *testing.T) {
	s := stagetest.New(t, "", "")
	down := errors.New("down")
	const text = "the task's result could not be stored: "
	for _, tc := range []struct {
		kind abi.Kind
		err  error
		want *stage.End
	}{
		{abi.Success, down, new(stage.NewEnd(policy.Unstored, abi.Interrupted, text+"down"))},
		{abi.Permanent, down, new(stage.NewEnd(policy.Unstored, abi.Interrupted, text+"down"))},
		{abi.Retry, down, nil},
		{abi.Success, drivers.ErrTooLarge, new(stage.NewEnd(policy.Hopeless, abi.Limit, text+drivers.ErrTooLarge.Error()))},
		{abi.Permanent, drivers.ErrTooLarge, nil},
	} {
		results, b := newStage("q")
		b.err = tc.err
		a := stagetest.Ran(s.Attempt(drivers.Delivery{}), engine.Result{End: stagetest.Returned(tc.kind)})
		checktest.Equal(t, fmt.Sprintf("Persist() of %s with the error %q", tc.kind, tc.err), results.Persist(a), tc.want)
		s.Log.Expect(t, "could not be stored")
	}
}

// counter is a backend that counts chords.
type counter struct {
	backend
	counted []string
}

func (c *counter) CountChordPart(_ context.Context, p drivers.ChordPart, _ func(string, []string) error) error {
	c.counted = append(c.counted, p.Key+" "+p.Entry)
	return nil
}

func TestChordsFollowTheVerdict(t *testing.T) {
	s := stagetest.New(t, "", "")
	member := drivers.Delivery{Headers: drivers.Header{"id": {"own"}, "group": {"g"}},
		Payload: []byte(`[[],{},{"chord":{"options":{"task_id":"body"}}}]`)}
	output := []byte(`{"state":"SUCCESS","parts":[{"key":"k","entry":"written"}]}`)
	for name, tc := range map[string]struct {
		end  stage.End
		want []string
	}{
		"a success":        {stage.Success(), []string{"k written"}},
		"a commit to redo": {stage.Ordinary(stagetest.Returned(abi.Retry)), nil},
		"a refused commit": {stage.DeadLetter("why"), []string{
			`celery-taskset-meta-g [1,"own","FAILURE",{"exc_message":["why"],"exc_module":"celery.exceptions","exc_type":"TaskError"}]`}},
	} {
		c := &counter{}
		a := stagetest.Ran(s.Attempt(member), engine.Result{End: stagetest.Returned(abi.Success), Output: output})
		a.SetEnd(tc.end)
		checktest.Equal(t, "Persist()", celeryresults.New(map[string]drivers.ResultStore{"q": c}).Stage().Persist(a), nil)
		checktest.Equal(t, "the counts after "+name, c.counted, tc.want)
	}
}
