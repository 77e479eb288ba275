// Package celeryresults is the stage for Celery's tasks. It ends the revoked ones. For queues with the setting `results`, it stores
// the tasks' results in Celery's result backend, and counts the chords of producers there.
//
// A task cannot store its result itself, because its run can still fail after it has returned, and the host
// may end a task before the task has a result.
package celeryresults

import (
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
	Parts []part `json:"parts"`
}

// ending is what the backend gets when an attempt ends.
type ending struct {
	results []drivers.TaskResult
	parts   []part
}

// writtenEnding returns what a run has written for the state. ok is false for any other output.
func writtenEnding(written []byte, state taskState) (e ending, ok bool) {
	var o output
	if json.Unmarshal(written, &o) != nil || o.State != state {
		return ending{}, false
	}
	e = ending{results: make([]drivers.TaskResult, len(o.Results)), parts: o.Parts}
	for i, r := range o.Results {
		e.results[i] = drivers.TaskResult{Key: r.Key, Value: r.Value, Keep: seconds(r.Seconds)}
	}
	return e, true
}

// errorEnding returns an error as the result of a task that the host has ended, and of the tasks that would have followed it.
// prefix is the backend's global_keyprefix. counts says whether the backend counts chords.
func errorEnding(d *drivers.Delivery, prefix string, counts bool, state taskState, reason string) (e ending, err error) {
	if counts {
		if e.parts, err = failedParts(d, prefix, state, reason); err != nil {
			return ending{}, err
		}
	}
	if ignored, _ := d.Headers.Get("ignore_result"); strings.EqualFold(ignored, "true") {
		return e, nil
	}
	following := workflowOf(d.Payload)
	successors := following.Chain
	_, counted := d.Headers.Get(countedHeader)
	if len(e.parts) == 0 && !counted { // else the body fails when the chord is complete
		successors = append(successors, signatureOf(following.Chord))
	}
	var ids []string
	for _, s := range successors {
		ids = append(ids, s.ids()...)
	}
	e.results, err = errorResults(append(ids, taskID(d)), prefix, state, reason)
	return e, err
}

func errorResults(ids []string, prefix string, state taskState, reason string) (all []drivers.TaskResult, err error) {
	for _, id := range ids {
		value, err := json.Marshal(map[string]any{
			"task_id": id, "status": state, "traceback": nil, "children": []any{},
			"date_done": time.Now().UTC().Format("2006-01-02T15:04:05.000000-07:00"),
			"result":    exception(state, reason),
		})
		if err != nil {
			return nil, err
		}
		all = append(all, drivers.TaskResult{Key: prefix + drivers.TaskResultPrefix + id, Value: string(value), Keep: expiry})
	}
	return all, nil
}

// exception returns an error as Celery's backends store it.
func exception(state taskState, reason string) map[string]any {
	kind := "TaskError"
	if state == revoked {
		kind = "TaskRevokedError"
	}
	return map[string]any{"exc_module": "celery.exceptions", "exc_type": kind, "exc_message": []string{reason}}
}

func seconds(n int64) time.Duration { return time.Duration(n) * time.Second }

// signature is what the host reads of a task that follows another one.
type signature struct {
	Options struct {
		TaskID string          `json:"task_id"`
		Group  string          `json:"group_id,omitempty"`
		Index  *int            `json:"group_index,omitempty"`
		Chord  json.RawMessage `json:"chord,omitempty"`
	} `json:"options"`
	Type   string          `json:"subtask_type,omitempty"`
	Kwargs json.RawMessage `json:"kwargs,omitempty"`
}

// signatureOf returns a signature without its arguments, or the zero value if it cannot be read.
func signatureOf(raw json.RawMessage) (s signature) {
	if json.Unmarshal(raw, &s) != nil {
		return signature{}
	}
	s.Kwargs = nil
	return s
}

// ids returns the ids under which a producer may wait for a signature. It waits for a chord under the id of the body.
// For a group or chord that is itself a part of a chord, they include the body of that outer chord.
func (s signature) ids() (ids []string) {
	var chord struct {
		Body json.RawMessage `json:"body"`
	}
	if s.Type == "chord" && json.Unmarshal(s.Kwargs, &chord) == nil {
		body := signatureOf(chord.Body)
		ids = append(body.ids(), signatureOf(body.Options.Chord).ids()...)
	}
	if s.Type != "" {
		ids = append(ids, signatureOf(s.Options.Chord).ids()...)
	}
	if s.Options.TaskID != "" {
		ids = append(ids, s.Options.TaskID)
	}
	return ids
}

// workflow is what follows a task.
type workflow struct {
	Chain []signature     `json:"chain"`
	Chord json.RawMessage `json:"chord"`
}

func workflowOf(payload []byte) (w workflow) {
	var body [3]json.RawMessage
	if json.Unmarshal(payload, &body) != nil || json.Unmarshal(body[2], &w) != nil {
		return workflow{} // the payload has only arguments, or cannot be read
	}
	return w
}
