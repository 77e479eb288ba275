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

func anyMessage(*drivers.Delivery) bool { return true }

func listPage(t *testing.T, q drivers.Queue, after string, limit int) (ids []string, page drivers.Page) {
	t.Helper()
	page, err := q.(drivers.Lister).ListWaiting(t.Context(), drivers.ListOptions{After: after, Limit: limit})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range page.Messages {
		ids = append(ids, m.ID)
	}
	return ids, page
}

// Tasks that are still in Celery's lists are listed, and can be dropped and promoted there.
func TestListOfCeleryTasks(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := client(t, s)
	q := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{Name: "q", Format: "celery", Create: true, Lease: time.Hour,
		Names: map[string]string{"separator": ":"}})
	raw(t, c, "hset", "guesthand:{q}:intake", 1000, celeryTask("taken"))
	var want []string
	for i := range 100 {
		want = append(want, fmt.Sprint("t", i))
		raw(t, c, "lpush", "q", celeryTask(want[i]))
	}
	raw(t, c, "lpush", "q:6", "garbage", strings.Replace(celeryTask("later"), `"task"`, `"eta": "2100-01-01T00:00:00+00:00", "task"`, 1))

	got, first := listPage(t, q, "", 61)
	if !slices.Equal(got, append([]string{"taken"}, want[:60]...)) {
		t.Fatalf("the first page has %q, want taken and t0 to t59", got)
	}
	raw(t, c, "rpop", "q", 30)
	raw(t, c, "lpush", "q", celeryTask("new"))
	at := func(m drivers.Listed) drivers.Finder { return q.(drivers.Lister).At(m.Entry, anyMessage) }
	if _, err := at(first.Messages[60]).DropWaiting(t.Context(), "t59"); err != nil {
		t.Fatalf("DropWaiting(t59): %v", err)
	}
	if _, err := at(first.Messages[5]).DropWaiting(t.Context(), "t4"); !errors.Is(err, drivers.ErrNotFound) {
		t.Errorf("DropWaiting of a task that a worker has taken: %v, want ErrNotFound", err)
	}
	got, rest := listPage(t, q, first.Next, 0)
	if !slices.Equal(got, append(want[60:], "new", "", "later")) {
		t.Fatalf("the second page has %q, want t60 to t99, new, the garbage and later", got)
	}
	garbage := rest.Messages[41]
	later := rest.Messages[42]
	if garbage.Broken == "" || later.NotBefore.Year() < 2099 {
		t.Errorf("listed %+v and %+v, want a broken task and one with a due time", garbage, later)
	}
	if _, err := at(later).PromoteWaiting(t.Context(), "later"); err != nil {
		t.Fatalf("PromoteWaiting(later): %v", err)
	}
	if got, all := listPage(t, q, "", 0); got[0] != "later" || !all.Messages[0].NotBefore.IsZero() || slices.Contains(got, "t59") {
		t.Errorf("listed %q, the first due at %s; want later first and ready, and no t59", got, all.Messages[0].NotBefore)
	}
}

// Entries of the list that are not messages are skipped, and the list still ends.
func TestListSkipsEntriesWithoutAMessage(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := client(t, s)
	q := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{Name: "q", Create: true, SendOnly: true})
	raw(t, c, "set", "guesthand:{q}:m:text", "not a hash")
	raw(t, c, "hset", "guesthand:{q}:m:odd", "headers", "{", "at", "9999999999999999")
	push := []any{"rpush", "guesthand:{q}:ready", "text"}
	for i := range 300 {
		push = append(push, fmt.Sprint("missing", i))
	}
	raw(t, c, append(push, "odd")...)
	if got, page := listPage(t, q, "", 10); !slices.Equal(got, []string{"odd"}) || page.Messages[0].Broken == "" || page.Next != "" {
		t.Errorf("listed %+v, want only the broken message odd", page)
	}
}
