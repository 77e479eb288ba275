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
func (l *celeryLists) parseTaskEntry(entry string) (e taskEntry, ok bool) {
	_, err := fmt.Sscanf(entry, taskEntryFormat, &e.priority, &e.place, &e.length, &e.digest)
	return e, err == nil && l != nil && int(e.priority) < len(l.keys) && e.place > 0
}

// actOnTask looks up, drops or promotes a task. To change the task, it first turns the task into an ordinary message.
func (fd *finder) actOnTask(ctx context.Context, action finding.Action, e taskEntry, match func(*drivers.Delivery) bool) (
	[]*drivers.Delivery, error) {
	task, err := fd.celery.taskAt(ctx, e)
	if err != nil || task == "" {
		return nil, err
	}
	d := fd.celery.describeTask(task)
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
	pick := fd.call(celeryPickScript, fd.celery.keys[e.priority], task)
	fd.d.run(ctx, pick)
	number, err := pick.cmd.Int64()
	if err != nil || number == 0 {
		return nil, err
	}
	adopt := fd.call(celeryAdoptScript, number, d.ID, d.Job, headers, d.Payload)
	fd.d.run(ctx, adopt)
	if err := adopt.cmd.Err(); err != nil {
		return nil, err
	}
	return fd.found(ctx, action, []string{strconv.FormatInt(number, 10)}, nil)
}

// taskAt returns the task with an entry, or "" if the task has left its list.
func (l *celeryLists) taskAt(ctx context.Context, e taskEntry) (string, error) {
	for place, length := any(e.place-1), any(e.length); ; {
		c := l.call(listTasksScript, 1, listBytes, 0, l.keys[e.priority], place, length, "", e.digest)
		l.d.run(ctx, c)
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
func (l *celeryLists) describeTask(task string) *drivers.Delivery {
	m := l.unwrap(task)
	d := &drivers.Delivery{ID: m.ID, Job: m.Job, Headers: m.Headers, Payload: m.Payload}
	d.Broken, _ = m.Headers.Get(headerUnreadable)
	d.NotBefore = ifFuture(d.Steer())
	return d
}
