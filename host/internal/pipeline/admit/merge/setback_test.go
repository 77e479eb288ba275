package merge

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// sequenced returns message n, sent now to a broker that has a sequence, but no series.
func sequenced(n int) Message {
	m := message(n)
	m.Order.Series = ""
	return m
}

// timed returns message n, which only its time orders.
func timed(n int) Message {
	m := message(n)
	m.Order = drivers.Order{}
	return m
}

var (
	storedTime   = regexp.MustCompile(`\d{4}-[-\d]+T[:.\d]+Z`)
	storedNumber = regexp.MustCompile(`\b9\d{17}\b`) // a time of the bubble in nanoseconds
)

// setBack moves the times of the last entry and of some messages ahead. That is the same as a step back of the clock.
func (f *faulty) setBack(t *testing.T, step time.Duration, sent ...Message) {
	t.Helper()
	text, err := f.Bucket.Get(t.Context(), []byte(f.key))
	if err != nil {
		t.Fatal(err)
	}
	moved := storedTime.ReplaceAllStringFunc(string(text), func(old string) string {
		at, err := time.Parse(time.RFC3339Nano, old)
		if err != nil {
			t.Fatal(err)
		}
		return at.Add(step).Format(time.RFC3339Nano)
	})
	moved = storedNumber.ReplaceAllStringFunc(moved, func(old string) string {
		n, err := strconv.ParseInt(old, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(n + int64(step))
	})
	if err := f.Bucket.Replace(t.Context(), []byte(f.key), text, []byte(moved), keepWaiting); err != nil {
		t.Fatal(err)
	}
	for _, m := range sent {
		m.EnqueuedAt = m.EnqueuedAt.Add(step)
	}
}

func TestClockIsSetBack(t *testing.T) {
	for name, test := range map[string]func(t *testing.T, s *Store, b *faulty, step time.Duration){
		"unique: a message after the run": func(t *testing.T, s *Store, b *faulty, step time.Duration) {
			r, one := unique(s, true), timed(1)
			r.after(t, 0, one, "waits 1s")
			r.after(t, 1, one, "runs")
			b.setBack(t, step)
			two := timed(2)
			r.after(t, 0, two, "waits 1s")
			r.after(t, 1, two, "runs")
		},
		"unique: the message arrives when the clock has caught up": func(t *testing.T, s *Store, b *faulty, step time.Duration) {
			r, one := unique(s, true), sequenced(1)
			r.after(t, 0, one, "waits 1s")
			r.after(t, 1, one, "runs")
			b.setBack(t, step)
			r.after(t, 60, sequenced(2), "waits 1s")
		},
		"unique: the run has waited for longer than the step": func(t *testing.T, s *Store, b *faulty, step time.Duration) {
			r := rule(func(m Message) (Answer, error) {
				return s.Unique(context.Background(), UniqueMessage{Message: m, Overtakes: true, SameClock: true})
			})
			one, old := sequenced(1), sequenced(2)
			r.after(t, 100, one, "waits 1s")
			r.after(t, 1, one, "runs")
			r.after(t, 0, old, "into 1")
			r.after(t, 0, one, "runs") // so that the entry is the last one that was read
			b.setBack(t, step)
			r.after(t, 60, sequenced(3), "waits 1s")
		},
		"unique: a message of before still waits": func(t *testing.T, s *Store, b *faulty, step time.Duration) {
			r, one := unique(s, true), sequenced(1)
			r.after(t, 0, one, "waits 1s")
			b.setBack(t, step)
			two := sequenced(2)
			r.after(t, 0, two, "waits 1s")
			r.after(t, 1, two, "runs")
			r.after(t, 0, one, "into 2")
		},
		"debounce: the newest runs, and no older one": func(t *testing.T, s *Store, b *faulty, step time.Duration) {
			r, unseen := debouncedMessage(s, 0), sequenced(1)
			time.Sleep(time.Second)
			two := sequenced(2)
			r.after(t, 0, two, "waits 30s")
			b.setBack(t, step, unseen, two)
			three := sequenced(3)
			r.after(t, 0, three, "waits 30s")
			r.after(t, 0, unseen, "into 3")
			r.after(t, 30, three, "runs")
			r.after(t, int(min(step, 8*time.Hour).Seconds()), two, "into 3")
		},
		"debounce: the newer message arrives first": func(t *testing.T, s *Store, _ *faulty, step time.Duration) {
			r, one := debouncedMessage(s, 0), sequenced(1)
			one.EnqueuedAt = one.EnqueuedAt.Add(step)
			r.after(t, 0, sequenced(2), "waits 30s")
			r.after(t, 0, one, "into 2")
		},
		"debounce: the waits go by the present clock": func(t *testing.T, s *Store, b *faulty, step time.Duration) {
			r, one := debouncedMessage(s, 40*time.Second), message(1)
			r.after(t, 0, one, "waits 30s")
			b.setBack(t, step, one)
			r.after(t, 0, one, "waits 30s")
			r.after(t, 20, message(2), "waits 20s")
		},
		"debounce: without a common sequence, the message runs": func(t *testing.T, s *Store, b *faulty, step time.Duration) {
			r, one := debouncedMessage(s, 0), sequenced(1)
			one.Order.Number |= 1 << 63
			r.after(t, 0, one, "waits 30s")
			b.setBack(t, step)
			two := sequenced(2)
			r.after(t, 0, two, "waits 30s")
			r.after(t, 30, two, "runs")
		},
		"debounce: a message of before arrives last, from another sequence": func(t *testing.T, s *Store, _ *faulty, step time.Duration) {
			r, one, two := debouncedMessage(s, 0), sequenced(1), sequenced(2)
			one.EnqueuedAt = one.EnqueuedAt.Add(step)
			two.Order.Number |= 1 << 63
			r.after(t, 0, two, "waits 30s")
			r.after(t, 0, one, "waits 30s")
			r.after(t, 30, two, "runs")
		},
		"debounce: without a sequence, the message runs": func(t *testing.T, s *Store, b *faulty, step time.Duration) {
			r := debouncedMessage(s, 0)
			r.after(t, 0, timed(1), "waits 30s")
			b.setBack(t, step)
			two := timed(2)
			r.after(t, 0, two, "waits 30s")
			r.after(t, 30, two, "runs")
		},
		"debounce: after a restore, a lower sequence runs": func(t *testing.T, s *Store, b *faulty, step time.Duration) {
			r := debouncedMessage(s, 0)
			r.after(t, 0, sequenced(8), "waits 30s")
			b.setBack(t, step)
			r.after(t, 0, sequenced(9), "waits 30s")
			time.Sleep(time.Minute)
			r.after(t, 0, sequenced(1), "runs")
		},
	} {
		for _, step := range []time.Duration{20 * time.Second, 8 * time.Hour, 2 * 365 * 24 * time.Hour} {
			t.Run(fmt.Sprint(name, "/", step), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := &faulty{Bucket: limit.Alone()}
					test(t, New(b), b, step)
				})
			})
		}
	}
}

func TestBrokerThatIsALittleAheadKeepsItsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, one, two := debouncedMessage(New(limit.Alone()), 0), timed(1), timed(2)
		two.EnqueuedAt = two.EnqueuedAt.Add(20 * time.Second)
		r.after(t, 0, two, "waits 30s")
		r.after(t, 0, one, "into 2")
	})
}

func TestLagFollowsAStepOfTheBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lags := clockLags{youngest: map[string]arrival{}}
		before, after := sequenced(1), sequenced(2)
		after.EnqueuedAt = after.EnqueuedAt.Add(-time.Hour)
		for i, c := range []struct {
			m    Message
			want time.Duration
		}{{before, 0}, {after, time.Hour}, {before, time.Hour}, {after, time.Hour}} {
			if got := lags.note("q", c.m.Delivery); got != c.want {
				t.Errorf("delivery %d: note() = %s, want %s", i, got, c.want)
			}
		}
	})
}
