package celeryresults

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

const (
	// chordsHeader tells a handler that it should write what a producer's chord needs as its output, for the host to count.
	chordsHeader = "Guesthand-Chords"
	// countedHeader names the group of a task whose chord the host counts itself.
	countedHeader = "Celery-Chord"
	// unlockTask is Celery's own task that starts the body of a chord. So one of Celery's workers may take it too.
	unlockTask = "celery.chord_unlock"
)

// part is the end of a task that a producer's chord waits for.
type part struct {
	Key       string          `json:"key"`
	ID        string          `json:"id"`
	Index     *int            `json:"index"`
	Entry     string          `json:"entry"`
	Unordered bool            `json:"unordered"`
	Seconds   int64           `json:"seconds"`
	Body      json.RawMessage `json:"body"` // the signature of the chord's body
}

// failedParts returns the parts for a task that the host has ended: its own, or that of the last task in its chain.
func failedParts(d *drivers.Delivery, prefix string, state taskState, reason string) (parts []part, err error) {
	following := workflowOf(d.Payload)
	own := signature{}
	own.Options.TaskID = taskID(d)
	own.Options.Chord = following.Chord
	own.Options.Group, _ = d.Headers.Get("group")
	place, _ := d.Headers.Get("group_index")
	if index, err := strconv.Atoi(place); err == nil {
		own.Options.Index = &index
	}
	countedGroup, _ := d.Headers.Get(countedHeader)
	for _, s := range append(following.Chain, own) {
		o := s.Options
		isPart := o.Group != "" && o.Group != countedGroup && strings.HasPrefix(string(o.Chord), "{")
		if !isPart || s.Type != "" { // a group or chord may stand for many parts, so errorEnding fails the body instead
			continue
		}
		entry, err := json.Marshal([]any{1, o.TaskID, state, exception(state, reason)})
		if err != nil {
			return nil, err
		}
		parts = append(parts, part{Key: prefix + drivers.ChordPrefix + o.Group, ID: o.TaskID, Index: o.Index, Entry: string(entry),
			Seconds: int64(expiry.Seconds()), Body: o.Chord})
	}
	return parts, nil
}

// count counts a part. For the last part of a chord, it sends the message that starts the chord's body.
func count(ctx context.Context, a *stage.Attempt, counter drivers.ChordCounter, p part) error {
	counted := drivers.ChordPart{Key: p.Key, TaskID: p.ID, Index: p.Index, Entry: p.Entry, Unordered: p.Unordered, Keep: seconds(p.Seconds)}
	return counter.CountChordPart(ctx, counted, func(group string, entries []string) error {
		m, err := unlockMessage(a, p, group, entries)
		if err != nil {
			return stage.Refusal{Err: err}
		}
		return a.Queue.Send(ctx, []drivers.Message{m})[0].Err
	})
}

// unlockMessage returns the message that starts a chord's body, or fails it. A handler finds all results in the arguments
// "entries" and "saved". One of Celery's workers ignores these, and reads the results of the tasks in "result".
func unlockMessage(a *stage.Attempt, p part, saved string, entries []string) (drivers.Message, error) {
	_, group, _ := strings.Cut(p.Key, drivers.ChordPrefix)
	payload, err := json.Marshal([]any{
		[]any{group, p.Body},
		map[string]any{"result": resultTuples(saved, entries), "entries": entries, "saved": saved},
		map[string]any{"chord": signatureOf(p.Body)}, // if the host ends this task, the body gets the error as its result
	})
	// The id is the same after a crash, and differs if a producer sends the same chord again.
	id := fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, p.Key, p.ID, a.EnqueuedAt.UnixMilli())))[:32]
	m := drivers.Message{ID: id, Job: a.Delivery.Job, Payload: payload, Headers: drivers.Header{"task": {unlockTask}, "id": {id}}}
	if a.Queue.Info.Caps.Keys {
		m.Key = id
	}
	a.Sign(a.Queue.Name, &m)
	inherited := []string{"root_id"}
	for _, key := range []limit.Key{a.Queue.Config().Fair, a.Queue.Host.Config().Customer} {
		if name, ok := strings.CutPrefix(string(key), "header:"); ok {
			inherited = append(inherited, name)
		}
	}
	for _, name := range inherited {
		if value, _ := a.Headers.Get(name); value != "" {
			m.Headers[name] = []string{value}
		}
	}
	return m, err
}

// resultTuples returns the results of a chord's tasks in the form of Celery's as_tuple.
func resultTuples(saved string, entries []string) any {
	var group struct {
		Result [2]json.RawMessage `json:"result"`
	}
	if json.Unmarshal([]byte(saved), &group) == nil && group.Result[1] != nil { // it has groups within
		return group.Result[1]
	}
	tuples := []any{}
	for _, entry := range entries {
		var fields [2]json.RawMessage
		if json.Unmarshal([]byte(entry), &fields) == nil {
			tuples = append(tuples, []any{[]any{fields[1], nil}, nil})
		}
	}
	return tuples
}

func taskID(d *drivers.Delivery) string {
	id, _ := d.Headers.Get("id")
	return cmp.Or(id, d.ID)
}
