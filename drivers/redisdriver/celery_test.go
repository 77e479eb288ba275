package redisdriver_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

func celeryTask(id string) string {
	return fmt.Sprintf(`{"body": "[[], {}, {}]", "content-type": "application/json", "headers": {"task": "t", "id": %q}}`, id)
}

func TestCeleryLists(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := client(t, s)
	q := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{Name: "q", Format: "celery", Create: true, Lease: time.Hour,
		Names: map[string]string{"list": "shop:Q", "separator": ":"}})
	raw(t, c, "hset", "guesthand:{q}:intake", 0, celeryTask("of a dead host"))
	raw(t, c, "lpush", "shop:Q:7", celeryTask("low"), "garbage")
	raw(t, c, "lpush", "shop:Q", celeryTask("first"), celeryTask("second"))
	hasCounts(t, q, drivers.Counts{Depth: 5})

	var got []string
	for range 4 {
		got = append(got, receive(t, q, 1)[0].ID)
	}
	if want := []string{"of a dead host", "first", "second", "low"}; !slices.Equal(got, want) {
		t.Errorf("received %q, want %q", got, want)
	}
	if n := raw(t, c, "llen", "shop:Q:7"); n != int64(1) {
		t.Errorf("%d tasks are left for Celery's workers, want 1", n)
	}
	if d := receive(t, q, 1)[0]; string(d.Payload) != "garbage" || !strings.Contains(d.Broken, "not a message of Celery") {
		t.Errorf("received %q with the fault %q, want the garbage and its reason", d.Payload, d.Broken)
	}

	// Only a host knows keys, shorter payloads, and jobs in place of tasks.
	task, h := []byte("[[], {}, {}]"), drivers.Header{"task": {"t"}}
	send(t, q, drivers.Message{Job: "t", Headers: h, Payload: task, Key: "k"}, drivers.Message{Job: "t", Headers: h, Payload: task},
		drivers.Message{Job: "t", Headers: h, Payload: []byte("[[], {}]")}, drivers.Message{Job: "t", Payload: task})
	if sent := fmt.Sprint(raw(t, c, "lindex", "shop:Q", 0)); !strings.Contains(sent, `"routing_key":"Q"`) {
		t.Errorf("Celery's list has %s, want a task for the queue Q", sent)
	}
	if n := raw(t, c, "llen", "shop:Q"); n != int64(1) {
		t.Errorf("%d of the sent messages are in Celery's list, want 1", n)
	}
	receive(t, q, 4)
}

func TestCeleryResults(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c, d := client(t, s), open(t, s, redisdriver.Options{})
	defer closeAll(t, d)
	store := func(key, value string) error {
		return d.StoreResults(t.Context(), []drivers.TaskResult{{Key: key, Value: value, Keep: time.Hour}})
	}
	const key, success, failure = "shop_celery-task-meta-1", `{"status": "SUCCESS"}`, `{"status": "FAILURE"}`
	if err := errors.Join(store(key, failure), store(key, success), store(key, failure)); err != nil {
		t.Fatal(err)
	}
	if got, ttl := raw(t, c, "get", key), raw(t, c, "ttl", key).(int64); got != success || ttl <= 0 {
		t.Errorf("the result is %s for %d s, want the success for an hour", got, ttl)
	}
	for _, other := range []string{"session:1", "guesthand:reply:celery-task-meta-1", "{q}:k:celery-task-meta-1"} {
		if err := store(other, success); !errors.Is(err, drivers.ErrInvalid) {
			t.Errorf("StoreResults(%q) = %v, want ErrInvalid", other, err)
		}
	}
}

func celeryQueue(t *testing.T, s *redistest.Server, names map[string]string) drivers.Queue {
	return worker(t, s, redisdriver.Options{ReapEvery: 5 * time.Millisecond},
		drivers.QueueOptions{Name: "q", Format: "celery", Create: true, Lease: time.Hour, Names: names})
}

// await waits until a condition holds.
func await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

func TestCeleryListsAndOwnMessagesTakeTurns(t *testing.T) {
	t.Parallel()
	for _, urgent := range []int{0, 100} {
		s := redistest.Start(t)
		c, q := client(t, s), celeryQueue(t, s, nil)
		for i := range 20 {
			send(t, q, drivers.Message{ID: fmt.Sprint("own", i), Job: "t"})
			raw(t, c, "lpush", "q", celeryTask(fmt.Sprint("task", i)))
		}
		for range urgent {
			send(t, q, drivers.Message{ID: "urgent", Job: "t", Priority: "high"})
		}
		var got []string
		for len(got) < 6 {
			if id := receive(t, q, 1)[0].ID; id != "urgent" {
				got = append(got, id)
			}
		}
		if want := []string{"task0", "own0", "task1", "own1", "task2", "own2"}; !slices.Equal(got, want) {
			t.Errorf("beside %d urgent messages, received %q, want %q", urgent, got, want)
		}
		if n := raw(t, c, "llen", "q"); n != int64(17) {
			t.Errorf("beside %d urgent messages, %d tasks are left for Celery's workers, want 17", urgent, n)
		}
	}
}

func TestCeleryUnacked(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := client(t, s)
	taken := func(id, exchange, routingKey string, priority int, age time.Duration) {
		task := strings.TrimSuffix(celeryTask(id), "}") + fmt.Sprintf(`, "properties": {"priority": %d}}`, priority)
		raw(t, c, "hset", "shop:unacked", id, fmt.Sprintf("[%s, %q, %q]", task, exchange, routingKey))
		raw(t, c, "zadd", "shop:unacked_index", time.Now().Add(-age).Unix(), id)
	}
	for i := range 250 {
		taken(fmt.Sprint("other", i), "", "other", 0, time.Hour)
	}
	raw(t, c, "sadd", "shop:_kombu.binding.x", "k\x06\x16\x06\x16q", "both\x06\x16\x06\x16q", "both\x06\x16\x06\x16other")
	taken("low", "", "q", 7, 50*time.Minute)
	taken("first", "", "q", 0, 40*time.Minute)
	taken("bound", "x", "k", 0, 30*time.Minute)
	taken("for two queues", "x", "both", 0, 30*time.Minute)
	taken("recent", "", "q", 0, time.Minute)
	names := map[string]string{"list": "shop:q", "visibility_timeout": "10m"}
	q := celeryQueue(t, s, names)
	celeryQueue(t, s, names)
	await(t, "three restored tasks", func() bool { return raw(t, c, "hlen", "shop:unacked") == int64(252) })
	hasCounts(t, q, drivers.Counts{Depth: 3})
	var got []string
	for _, d := range receive(t, q, 3) {
		got = append(got, d.ID)
	}
	if want := []string{"first", "bound", "low"}; !slices.Equal(got, want) {
		t.Errorf("received %q, want %q", got, want)
	}
}

func TestCeleryRevocationsOutlastTheHost(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := client(t, s)
	names := map[string]string{"list": "shop:q"}
	celeryQueue(t, s, names)
	raw(t, c, "publish", "shop:/0.celery.pidbox", fmt.Sprintf(`{"body": %q}`, `{"method": "revoke", "arguments": {"task_id": ["a", "b"]}}`))
	await(t, "the stored ids", func() bool { return raw(t, c, "zcard", "guesthand:{q}:revoked") == int64(2) })
	later := celeryQueue(t, s, names).(drivers.TaskControl)
	for _, tc := range []struct {
		id      string
		arrival time.Duration
		want    bool
	}{{"a", -24 * time.Hour, true}, {"b", time.Hour, true}, {"b", 4 * time.Hour, false}, {"c", 0, false}} {
		if got := later.Revoked(&drivers.Delivery{ID: tc.id, EnqueuedAt: time.Now().Add(tc.arrival)}); got != tc.want {
			t.Errorf("Revoked() of %s, which arrives %s after the command = %t, want %t", tc.id, tc.arrival, got, tc.want)
		}
	}
}

func TestCeleryChordSurvivesAFailedSend(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c, d := client(t, s), open(t, s, redisdriver.Options{})
	defer closeAll(t, d)
	const key = "celery-taskset-meta-g"
	raw(t, c, "set", key+".s", 3)
	raw(t, c, "zadd", key+".j", 1, "of a worker")
	for _, step := range []struct {
		index   int
		sendErr error
		want    string
	}{{2, nil, ""}, {2, nil, ""}, {0, errors.New("down"), "0,of a worker,2"}, {2, nil, ""}, {0, nil, "0,of a worker,2"}, {0, nil, ""}} {
		var got string
		id := fmt.Sprint(step.index)
		err := d.CountChordPart(t.Context(), drivers.ChordPart{Key: key, TaskID: id, Index: &step.index, Entry: id},
			func(_ string, entries []string) error {
				got = strings.Join(entries, ",")
				return step.sendErr
			})
		if got != step.want || !errors.Is(err, step.sendErr) {
			t.Errorf("counting task %s completed the chord with %q, %v; want %q, %v", id, got, err, step.want, step.sendErr)
		}
	}
}
