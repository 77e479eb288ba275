// Package results decides what Celery's result backend gets when a run has ended. A task cannot store that itself: the
// host may still overrule its success, or end it before it has a result.
package results

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Header tells a handler that the host stores the results in its output.
const Header = "Guesthand-Results"

// keep is Celery's default for result_expires.
const keep = 24 * time.Hour

// State is Celery's word for how a run has ended.
type State string

// The states that the host knows.
const (
	Success State = "SUCCESS"
	Retry   State = "RETRY"
	Failure State = "FAILURE"
	Revoked State = "REVOKED"
)

// output is the data that a handler writes. The results hold only if the host comes to the same state.
type output struct {
	State   State `json:"state"`
	Results []struct {
		Key     string `json:"key"`
		Value   string `json:"value"`
		Seconds int64  `json:"seconds"`
	} `json:"results"`
}

// Of returns the results to store for a message. written is the output of its run, if it had one.
func Of(d *drivers.Delivery, state State, written []byte, reason string) ([]drivers.TaskResult, error) {
	var o output
	if json.Unmarshal(written, &o) == nil && o.State == state { // any other output has no results
		all := make([]drivers.TaskResult, len(o.Results))
		for i, r := range o.Results {
			all[i] = drivers.TaskResult{Key: r.Key, Value: r.Value, Keep: time.Duration(r.Seconds) * time.Second}
		}
		return all, nil
	}
	if ignored, _ := d.Headers.Get("ignore_result"); strings.EqualFold(ignored, "true") || state == Success || state == Retry {
		return nil, nil
	}
	return ofHost(d, state, reason)
}

// ofHost returns an error as the result of a task, and of the tasks that would have followed it.
func ofHost(d *drivers.Delivery, state State, reason string) (all []drivers.TaskResult, err error) {
	exception := "TaskError"
	if state == Revoked {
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
		all = append(all, drivers.TaskResult{Key: drivers.TaskResultPrefix + id, Value: string(value), Keep: keep})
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
		return nil // it has only arguments, or cannot be read
	}
	for _, s := range append(embed.Chain, embed.Chord) {
		if s.Options.TaskID != "" {
			ids = append(ids, s.Options.TaskID)
		}
	}
	return ids
}
