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
