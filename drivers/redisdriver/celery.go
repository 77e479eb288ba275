package redisdriver

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/celery"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// A queue in Celery's format shares Celery's lists with its producers and workers. It takes only as many tasks as the
// host asks for. From then on they are ordinary messages, with leases, retries and dead letters.

var (
	celeryTakeScript      = load(drains, "common", "celery_take")
	celeryAdoptScript     = load(drains, "common", "celery_adopt")
	celerySendScript      = load("#!lua\n", "common", "celery_send")
	celerySendSpareScript = load(drains, "common", "celery_send")
)

// headerUnreadable says why a task must become a dead letter.
const headerUnreadable = "Guesthand-Unreadable"

// Celery's producers wake no host. So a host asks again after a tenth of the time since the last task, within these bounds.
const (
	celeryMinPoll = 2 * time.Millisecond
	celeryMaxPoll = 200 * time.Millisecond
)

// celeryLists are the lists of one queue of Celery.
type celeryLists struct {
	*scope
	keys      [10]string   // by priority; 0 is the most urgent
	name      string       // of the queue in Celery, whose workers send their retries there
	separator string       // kombu's sep
	lastTask  atomic.Int64 // when the last one was taken, Unix ns
}

func newCeleryLists(sc *scope) *celeryLists {
	o := sc.o
	l := &celeryLists{scope: sc, separator: cmp.Or(o.Names["separator"], "\x06\x16")}
	l.keys[0] = cmp.Or(o.Names["list"], o.Name)
	l.name = celeryName(l.keys[0], o.Name)
	for priority := 1; priority < len(l.keys); priority++ {
		l.keys[priority] = l.keys[0] + l.separator + strconv.Itoa(priority)
	}
	return l
}

// globalPrefix returns kombu's global_keyprefix.
func (l *celeryLists) globalPrefix() string { return strings.TrimSuffix(l.keys[0], l.name) }

// listFor returns the list for a priority. By default, Celery's workers read only every third list.
func (l *celeryLists) listFor(priority uint8) string { return l.keys[min(priority, 9)/3*3] }

var notInName = regexp.MustCompile(`[^a-z0-9_-]`)

// celeryName returns a list's name without global_keyprefix. That is the end which spells the host's name for the queue.
func celeryName(list, queue string) string {
	end := list[max(0, len(list)-len(queue)):]
	if notInName.ReplaceAllString(strings.ToLower(end), "-") == queue {
		return end
	}
	return list
}

func (l *celeryLists) pollAfter() time.Duration {
	idle := time.Since(time.Unix(0, l.lastTask.Load()))
	return min(max(idle/10, celeryMinPoll), celeryMaxPoll)
}

// takeTasks turns tasks from Celery's lists into messages, until this many are ready. If the host's own messages
// are ready, the tasks get half of the places.
func (l *celeryLists) takeTasks(ctx context.Context, maximum int) error {
	take := l.call(celeryTakeScript, maximum, reserveBytes)
	for _, key := range l.keys {
		take.args = append(take.args, key)
	}
	l.d.run(ctx, take)
	answer, err := take.cmd.StringSlice()
	if err != nil || len(answer) == 0 {
		return err
	}
	l.lastTask.Store(time.Now().UnixNano())
	tasks := slices.SortedFunc(slices.Chunk(answer, 2), func(a, b []string) int { return cmp.Compare(number(a[0]), number(b[0])) })
	adopt, size := l.call(celeryAdoptScript), 0
	for _, task := range tasks {
		m := l.unwrap(task[1])
		headers, err := records.EncodeHeaders(m.Headers)
		if err != nil {
			return err
		}
		adopt.args = append(adopt.args, task[0], m.ID, m.Job, headers, m.Payload)
		size += len(m.Payload)
		if size > reserveBytes { // the next call gets the rest
			break
		}
	}
	l.d.run(ctx, adopt)
	return adopt.cmd.Err()
}

// unwrap returns a task as a message whose headers have its delay, or the reason why it cannot run.
func (l *celeryLists) unwrap(task string) drivers.Message {
	m, err := celery.Unwrap([]byte(task))
	if tooLarge := l.d.server.fits("payload", len(m.Payload)); tooLarge != nil {
		m.Payload, err = []byte(task), tooLarge
	}
	if err != nil {
		m.Headers.Set(headerUnreadable, err.Error())
	} else if !m.NotBefore.IsZero() {
		m.Headers.Set(abi.HeaderNotBefore, celery.FormatTime(m.NotBefore))
	}
	return m
}

// forCelery reports whether a message goes to Celery's list. It does not if only a host can handle it.
func (l *celeryLists) forCelery(m drivers.Message) bool {
	if l == nil || m.Key != "" || m.Subqueue != "" || m.Headers.Level() != drivers.Normal {
		return false
	}
	for _, name := range []string{abi.HeaderReplyTo, abi.HeaderCohort, abi.HeaderCohortEnd} {
		if _, ok := m.Headers.Get(name); ok {
			return false
		}
	}
	var body []json.RawMessage // a handler also takes shorter forms
	return m.Headers[celery.Task] != nil && json.Unmarshal(m.Payload, &body) == nil && len(body) == 3
}

// task returns the arguments that celerySendScript needs for a message.
func (l *celeryLists) task(m drivers.Message) ([]any, error) {
	envelope, err := celery.Wrap(m, l.name)
	if err != nil {
		return nil, err
	}
	return []any{l.listFor(celery.PriorityOf(m.Headers)), envelope}, l.d.server.fits("task", len(envelope))
}

// countTasks returns how many tasks have not become messages yet.
func (l *celeryLists) countTasks(ctx context.Context) (n int, err error) {
	if l == nil {
		return 0, nil
	}
	var cmds []redis.Cmder
	for _, key := range l.keys {
		cmds = append(cmds, redis.NewIntCmd(ctx, "llen", key))
	}
	cmds = append(cmds, redis.NewIntCmd(ctx, "hlen", l.prefix+":intake"))
	l.d.do(ctx, cmds...)
	for _, c := range cmds {
		n += int(c.(*redis.IntCmd).Val())
		err = cmp.Or(err, c.Err())
	}
	return n, err
}
