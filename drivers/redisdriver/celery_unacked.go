package redisdriver

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers/internal/celery"
)

// Celery's workers keep the tasks that they have taken in a hash. If a worker dies, the other workers return its tasks to their
// lists after the visibility timeout. Hosts do the same, because the last worker may be gone.

var celeryRestoreScript = load(drains, "celery_restore")

const (
	// defaultVisibility is kombu's default for visibility_timeout.
	defaultVisibility = time.Hour
	// restoreStep is how many entries one step reads, and restoreSteps how many steps follow each other without a rest.
	restoreStep  = 100
	restoreSteps = 100
)

// restorer returns overdue tasks to the lists of one queue.
type restorer struct {
	*scope
	celery        *celeryLists
	signal        func()        // wakes a waiting Receive
	setting       time.Duration // the queue's visibility_timeout, or 0
	appVisibility atomic.Pointer[func() time.Duration]
}

// visibilityOf returns the queue's setting visibility_timeout, or 0.
func visibilityOf(names map[string]string) (time.Duration, error) {
	setting := names["visibility_timeout"]
	if setting == "" {
		return 0, nil
	}
	timeout, err := time.ParseDuration(setting)
	if err != nil || timeout <= 0 {
		return 0, fmt.Errorf(`visibility_timeout %q is not a positive duration; write Celery's value as in "1h"`, setting)
	}
	return timeout, nil
}

// visibility returns how long a worker may keep a task: the queue's setting, else the application's, else kombu's default.
func (r *restorer) visibility() time.Duration {
	if r.setting > 0 {
		return r.setting
	}
	if ask := r.appVisibility.Load(); ask != nil {
		if timeout := (*ask)(); timeout > 0 {
			return timeout
		}
	}
	return defaultVisibility
}

// UseVisibilityTimeout sets the function that returns the application's visibility_timeout, or 0 if that is unknown.
func (q *queue) UseVisibilityTimeout(ask func() time.Duration) {
	if q.restorer != nil {
		q.restorer.appVisibility.Store(&ask)
	}
}

// restoreUnacked restores overdue tasks until the queue is closed.
func (r *restorer) restoreUnacked() {
	var skipped int
	var warned bool
	for {
		select {
		case <-r.done:
			return
		case <-time.After(5 * r.d.o.ReapEvery):
		}
		for range restoreSteps {
			read, restored, err := r.restoreSome(context.Background(), skipped)
			if hopeless(err) && !warned {
				warned = true
				r.log.Warn("could not restore the tasks of Celery's dead workers", slog.Any("error", err))
			}
			if restored > 0 {
				r.log.Info("restored tasks that Celery's workers have not acknowledged in time", slog.Int("count", restored))
				r.signal()
			}
			skipped += read - restored // mostly the tasks of other queues
			if read < restoreStep || r.isDone() {
				skipped = 0
				break
			}
		}
	}
}

// restoreSome reads overdue entries after the first skipped ones, and restores those of this queue.
func (r *restorer) restoreSome(ctx context.Context, skipped int) (read, restored int, err error) {
	hash := r.celery.globalPrefix() + "unacked"
	latest := float64(time.Now().Add(-r.visibility()).UnixMilli()) / 1000
	overdue := redis.NewStringSliceCmd(ctx, "zrangebyscore", hash+"_index", 0, latest, "limit", skipped, restoreStep)
	r.d.do(ctx, overdue)
	tags := overdue.Val()
	if len(tags) == 0 {
		return 0, 0, overdue.Err()
	}
	args := []any{"hmget", hash}
	for _, tag := range tags {
		args = append(args, tag)
	}
	entries := redis.NewSliceCmd(ctx, args...)
	r.d.do(ctx, entries)
	if err := entries.Err(); err != nil {
		return 0, 0, err
	}
	restore := &call{script: celeryRestoreScript, keys: []string{hash, hash + "_index", hash + "_mutex"}, args: []any{latest}}
	for i, entry := range slices.Backward(entries.Val()) { // the oldest task ends up at the front
		task, err := celery.ReadUnacked([]byte(text(entry)))
		if err != nil { // it was acknowledged meanwhile, or names no queue
			continue
		}
		ours, err := r.routesHere(ctx, task)
		if err != nil {
			return 0, 0, err
		}
		if ours {
			restore.args = append(restore.args, tags[i], r.celery.listFor(task.Priority), task.Envelope)
		}
	}
	r.d.run(ctx, restore)
	restored, err = restore.cmd.Int()
	return len(tags), restored, err
}

// routesHere reports whether kombu would return a task to this queue and to no other.
func (r *restorer) routesHere(ctx context.Context, task celery.Unacked) (bool, error) {
	if task.Exchange == "" {
		return task.RoutingKey == r.celery.name, nil
	}
	bindings := redis.NewStringSliceCmd(ctx, "smembers", r.celery.globalPrefix()+"_kombu.binding."+task.Exchange)
	r.d.do(ctx, bindings)
	here := false
	for _, binding := range bindings.Val() { // routing key, pattern and queue
		rest, matches := strings.CutPrefix(binding, task.RoutingKey+r.celery.separator)
		if matches && !strings.HasSuffix(rest, r.celery.separator+r.celery.name) {
			return false, nil
		}
		here = here || matches
	}
	return here, bindings.Err()
}
