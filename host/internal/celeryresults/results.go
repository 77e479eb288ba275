// Package celeryresults is the stage for queues with the setting `results`. It stores the results of Celery's tasks in Celery's
// result backend. A task cannot store its result itself, because its run can still fail after it has returned, and the host
// may end a task before the task has a result.
package celeryresults

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// header tells a handler that it should write its results as its output, for the host to store.
const header = "Guesthand-Results"

// expiry is Celery's default for result_expires.
const expiry = 24 * time.Hour

// taskState is Celery's word for how a run has ended.
type taskState string

// The states that the host knows.
const (
	success taskState = "SUCCESS"
	retry   taskState = "RETRY"
	failure taskState = "FAILURE"
	revoked taskState = "REVOKED"
)

// output is the data that a handler writes. The host stores these results only if the attempt ends in the state that the handler expected.
type output struct {
	State   taskState `json:"state"`
	Results []struct {
		Key     string `json:"key"`
		Value   string `json:"value"`
		Seconds int64  `json:"seconds"`
	} `json:"results"`
}

// resultsOf returns the results to store for a message. written is the output of the message's run, if there was a run.
func resultsOf(d *drivers.Delivery, state taskState, written []byte, reason string) ([]drivers.TaskResult, error) {
	var o output
	if json.Unmarshal(written, &o) == nil && o.State == state { // any other output has no results
		all := make([]drivers.TaskResult, len(o.Results))
		for i, r := range o.Results {
			all[i] = drivers.TaskResult{Key: r.Key, Value: r.Value, Keep: time.Duration(r.Seconds) * time.Second}
		}
		return all, nil
	}
	if ignored, _ := d.Headers.Get("ignore_result"); strings.EqualFold(ignored, "true") || state == success || state == retry {
		return nil, nil
	}
	return errorResults(d, state, reason)
}

// errorResults returns an error as the result of a task, and of the tasks that would have followed it.
func errorResults(d *drivers.Delivery, state taskState, reason string) (all []drivers.TaskResult, err error) {
	exception := "TaskError"
	if state == revoked {
		exception = "TaskRevokedError"
	}
	own, _ := d.Headers.Get("id")
	for _, id := range append(successors(d.Payload), cmp.Or(own, d.ID)) {
		value, err := json.Marshal(map[string]any{
			"task_id": id, "status": state, "traceback": nil, "children": []any{},
			"date_done": time.Now().UTC().Format("2006-01-02T15:04:05.000000-07:00"),
			"result":    map[string]any{"exc_module": "celery.exceptions", "exc_type": exception, "exc_message": []string{reason}},
		})
		if err != nil {
			return nil, err
		}
		all = append(all, drivers.TaskResult{Key: drivers.TaskResultPrefix + id, Value: string(value), Keep: expiry})
	}
	return all, nil
}

type signature struct {
	Options struct {
		TaskID string `json:"task_id"`
	} `json:"options"`
}

// successors returns the ids in a task's chain, and that of its chord's body.
func successors(payload []byte) (ids []string) {
	var body [3]json.RawMessage
	var embed struct {
		Chain []signature `json:"chain"`
		Chord signature   `json:"chord"`
	}
	if json.Unmarshal(payload, &body) != nil || json.Unmarshal(body[2], &embed) != nil {
		return nil // the payload has only arguments, or cannot be read
	}
	for _, s := range append(embed.Chain, embed.Chord) {
		if s.Options.TaskID != "" {
			ids = append(ids, s.Options.TaskID)
		}
	}
	return ids
}
