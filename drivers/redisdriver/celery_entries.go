package redisdriver

import (
	"context"
	"fmt"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/finding"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

var celeryPickScript = load(drains, "common", "celery_pick")

// taskEntry names a task in one of Celery's lists, by the values of a cursor in lua/celery_list.lua.
type taskEntry struct {
	priority      uint8
	place, length uint64
	digest        string // the SHA-1 of the task
}

const taskEntryFormat = "task-%d-%d-%d-%s"

func (e taskEntry) String() string {
	return fmt.Sprintf(taskEntryFormat, e.priority, e.place, e.length, e.digest)
}

// parseTaskEntry reports whether an entry names a task in one of the queue's lists.
func (q *queue) parseTaskEntry(entry string) (e taskEntry, ok bool) {
	_, err := fmt.Sscanf(entry, taskEntryFormat, &e.priority, &e.place, &e.length, &e.digest)
	return e, err == nil && q.celery != nil && int(e.priority) < len(q.celery.keys) && e.place > 0
}

// actOnTask looks up, drops or promotes a task. To change the task, it first turns the task into an ordinary message.
func (q *queue) actOnTask(ctx context.Context, action finding.Action, e taskEntry, match func(*drivers.Delivery) bool) (
	[]*drivers.Delivery, error) {
	task, err := q.taskAt(ctx, e)
	if err != nil || task == "" {
		return nil, err
	}
	d := q.describeTask(task)
	if !match(d) {
		return nil, nil
	}
	if action == finding.Look || (action == finding.Promote && d.NotBefore.IsZero()) {
		return []*drivers.Delivery{d}, nil
	}
	headers, err := records.EncodeHeaders(d.Headers)
	if err != nil {
		return nil, err
	}
	pick := q.call(celeryPickScript, q.celery.keys[e.priority], task)
	q.d.run(ctx, pick)
	number, err := pick.cmd.Int64()
	if err != nil || number == 0 {
		return nil, err
	}
	adopt := q.call(celeryAdoptScript, number, d.ID, d.Job, headers, d.Payload)
	q.d.run(ctx, adopt)
	if err := adopt.cmd.Err(); err != nil {
		return nil, err
	}
	return q.found(ctx, action, []string{strconv.FormatInt(number, 10)}, nil)
}

// taskAt returns the task with an entry, or "" if the task has left its list.
func (q *queue) taskAt(ctx context.Context, e taskEntry) (string, error) {
	for place, length := any(e.place-1), any(e.length); ; {
		c := q.call(listTasksScript, 1, listBytes, 0, q.celery.keys[e.priority], place, length, "", e.digest)
		q.d.run(ctx, c)
		answer, err := c.cmd.Slice()
		if err != nil || len(answer) < 2 {
			return "", err
		}
		row, ok := answer[1].([]any)
		switch {
		case !ok || len(row) < 5:
			return "", errAnswer
		case row[0] == nil: // the search goes on
			place = row[2]
			length = row[3]
		case text(row[4]) == e.digest:
			return text(row[0]), nil
		default:
			return "", nil
		}
	}
}

// describeTask returns a task as a Finder returns a message.
func (q *queue) describeTask(task string) *drivers.Delivery {
	m := q.unwrap(task)
	d := &drivers.Delivery{ID: m.ID, Job: m.Job, Headers: m.Headers, Payload: m.Payload}
	d.Broken, _ = m.Headers.Get(headerUnreadable)
	d.NotBefore = ifFuture(d.Steer())
	return d
}
