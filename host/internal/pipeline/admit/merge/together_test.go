package merge

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

func ofJob(n int, job string) Message {
	m := message(n)
	m.Routed, m.Job = true, job
	return m
}

// copyOf returns message n, of a handler whose inbox knows it by this id.
func copyOf(n int, id string) Message {
	time.Sleep(time.Millisecond)
	m := message(n)
	m.ID, m.Once, m.Unseen = id, []byte(id), true
	return m
}

// followUp returns message n, from a run that was committed in this second.
func followUp(n, second int, resent bool) Message {
	m := message(n)
	m.ID = fmt.Sprint("edit-", second)
	m.Headers = drivers.Header{HeaderCommitted: {time.Unix(int64(second), 0).Format(time.RFC3339)}}
	if resent {
		m.Headers.Set(HeaderResent, "true")
	}
	return m
}

func wholeBucket(t *testing.T) drivers.Bucket {
	d, err := memdriver.Open(t.Context(), memdriver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	b, err := d.OpenBucket(t.Context(), Bucket)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func (r rule) answers(t *testing.T, m Message, want Answer) {
	t.Helper()
	if got, err := r(m); err != nil || got != want {
		t.Errorf("message %s: %+v, %v; want %+v", m.ID, got, err, want)
	}
}

func TestWithOtherFeatures(t *testing.T) {
	for name, test := range map[string]func(t *testing.T, s *Store){
		"jobs stay apart": func(t *testing.T, s *Store) {
			u, d := unique(s, false), debouncedMessage(s, 0)
			u.after(t, 0, ofJob(1, "charge"), "waits 1s")
			u.after(t, 0, ofJob(2, "ship"), "waits 1s")
			u.after(t, 0, ofJob(3, "charge"), "into 1")
			u.after(t, 0, ofJob(4, "ship"), "into 2")
			charge, old := ofJob(1, "charge"), ofJob(2, "ship")
			d.after(t, 0, charge, "waits 30s")
			d.after(t, 0, ofJob(3, "ship"), "waits 30s")
			d.after(t, 30, charge, "runs")
			d.after(t, 7200, old, "into 3") // the first job's entry has expired
		},
		"a host that knows no jobs shares the first job's entry": func(t *testing.T, s *Store) {
			r, here, there := unique(s, false), ofJob(1, "charge"), message(1)
			r.after(t, 0, here, "waits 1s")
			r.after(t, 1, there, "runs")
			r.after(t, 0, ofJob(2, "charge"), "waits 1s")
		},
		"nothing stands for others before the inbox was asked": func(t *testing.T, s *Store) {
			m := copyOf(9, "done")
			m.Unseen = false
			unique(s, false).answers(t, m, Answer{AskInbox: true})
			unique(s, false).after(t, 0, copyOf(2, "new"), "waits 1s")
			debouncedMessage(s, 0).answers(t, m, Answer{AskInbox: true})
			debouncedMessage(s, 0).after(t, 0, copyOf(2, "new"), "waits 30s")
		},
		"the copy of a running message stands for no other": func(t *testing.T, s *Store) {
			r, one := unique(s, false), copyOf(1, "a")
			r.after(t, 0, one, "waits 1s")
			r.after(t, 1, one, "runs")
			r.after(t, 0, copyOf(2, "a"), "runs")
			r.after(t, 0, copyOf(3, "b"), "waits 1s")
		},
		"a waiting copy stands for no other once a retry starts": func(t *testing.T, s *Store) {
			r, retry, second, other := unique(s, false), copyOf(1, "a"), copyOf(2, "a"), copyOf(3, "b")
			r.after(t, 0, second, "waits 1s")
			retry.Starts = true
			if _, err := s.Unique(t.Context(), UniqueMessage{Message: retry, Begun: true}); err != nil {
				t.Fatal(err)
			}
			r.after(t, 0, other, "waits 1s")
			r.after(t, 1, second, "runs")
			r.after(t, 0, other, "runs")
		},
		"each cancellation frees the key once": func(t *testing.T, _ *Store) {
			b := wholeBucket(t)
			r := unique(New(b.(limit.Bucket)), false)
			for n := range 3 {
				r.after(t, 0, copyOf(n, "same id"), "waits 1s")
				r.after(t, 0, message(9), "into same id")
				if err := Cancel(t.Context(), b, "q", "same id"); err != nil {
					t.Fatal(err)
				}
			}
		},
		"a cancellation frees only the keys of its handlers": func(t *testing.T, _ *Store) {
			b := wholeBucket(t)
			r := unique(New(b.(limit.Bucket)), false)
			cancel := func(id, handler string) {
				if err := Cancel(t.Context(), b, "q", id, handler); err != nil {
					t.Fatal(err)
				}
			}
			r.after(t, 0, message(1), "waits 1s")
			cancel("1", "other")
			r.after(t, 0, message(2), "into 1")
			cancel("1", "job")
			r.after(t, 0, message(3), "waits 1s")
			cancel("3", "job")
			cancel("3", "other") // the first cancellation stays in force
			r.after(t, 0, message(4), "waits 1s")
		},
		"a broker's clock is behind": func(t *testing.T, s *Store) {
			r, one, two := unique(s, true), message(1), message(2)
			r.after(t, 30, one, "waits 1s")
			r.after(t, 1, one, "runs")
			two.EnqueuedAt = one.EnqueuedAt.Add(2 * time.Second)
			r.after(t, 1, two, "waits 1s")
		},
		"a copy is as old as the original": func(t *testing.T, s *Store) {
			r, a, b, again := debouncedMessage(s, 0), copyOf(1, "a"), copyOf(2, "b"), copyOf(3, "a")
			r.after(t, 0, a, "waits 30s")
			r.after(t, 0, b, "waits 30s")
			r.answers(t, again, Answer{Into: "b", TellInbox: true})
			r.after(t, 30, b, "runs")
			r.after(t, 0, copyOf(4, "c"), "waits 30s")
			r.answers(t, copyOf(5, "b"), Answer{Into: "c"}) // the original may still run
		},
		"a copy arrives before the original": func(t *testing.T, s *Store) {
			r, a, b, again := debouncedMessage(s, 0), copyOf(1, "a"), copyOf(2, "b"), copyOf(3, "a")
			for _, m := range []Message{again, b, a} {
				r.after(t, 0, m, "waits 30s")
			}
			r.after(t, 30, b, "waits 30s")
			r.after(t, 0, a, "into b")
			r.after(t, 0, again, "into b")
			r.after(t, 30, b, "runs")
		},
		"a follow-up that is sent again counts from its commit": func(t *testing.T, s *Store) {
			r, two := debouncedMessage(s, 0), followUp(1, 2, false)
			r.after(t, 0, two, "waits 30s")
			r.after(t, 30, followUp(2, 1, true), "into edit-2")
			r.after(t, 0, followUp(3, 2, true), "into edit-2")
			r.after(t, 0, two, "runs")
			three, four := followUp(5, 3, true), followUp(4, 4, false) // a crash came before the first copy of three
			r.after(t, 0, three, "waits 30s")
			r.after(t, 0, four, "waits 30s")
			r.after(t, 30, three, "into edit-4")
			r.after(t, 0, four, "runs")
		},
		"a follow-up that is repeated much later brings back no old state": func(t *testing.T, s *Store) {
			r, repeated := debouncedMessage(s, 0), followUp(1, 1, true)
			repeated.Headers.Set(HeaderResent, ResentForCopy)
			r.after(t, 0, repeated, "into edit-1")
			r.after(t, 0, followUp(2, 1, true), "waits 30s") // after a crash, it may be the only one
		},
		"a follow-up of an older host displaces nothing": func(t *testing.T, s *Store) {
			r, one, old := debouncedMessage(s, 0), message(1), followUp(2, 0, true)
			old.Headers.Del(HeaderCommitted)
			r.after(t, 0, one, "waits 30s")
			r.after(t, 0, old, "runs")
			r.after(t, 30, one, "runs")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, New(limit.Alone())) })
		})
	}
}
