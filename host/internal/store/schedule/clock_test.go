package schedule_test

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

func stepAll(t *testing.T, b *broker, spec string, offsets ...time.Duration) func(now time.Time, hosts ...int) {
	var steps []func(time.Time)
	for _, offset := range offsets {
		times, err := schedule.Cron(spec, time.FixedZone("America/Lima", int(offset.Seconds())))
		if err != nil {
			t.Fatal(err)
		}
		s := schedule.New(b.options())
		steps = append(steps, func(now time.Time) {
			s.Step(t.Context(), now, []schedule.Schedule{{Name: "s", Times: times, Queue: "q", Job: "j", Missed: schedule.MissedLast}})
		})
	}
	return func(now time.Time, hosts ...int) {
		for _, i := range hosts {
			steps[i](now)
		}
	}
}

func TestHostsWithDifferentZonesSendEachTimeOnce(t *testing.T) {
	start := time.Date(2027, 1, 4, 0, 10, 0, 0, time.UTC)
	for spec, want := range map[string]int{"0 9 * * *": 2, "0 9,10,14 * * *": 6, "5 * * * *": 48, "5 * * * TUE": 24} {
		for _, ahead := range []time.Duration{20 * time.Second, 30 * time.Minute, time.Hour} {
			for _, order := range [][]int{{0, 1}, {1, 0}, {1, 0, -1}} { // with -1, the host that is ahead stops after its first time of a day
				b := newBroker(t)
				step := stepAll(t, b, spec, ahead, 0)
				for now := start; now.Sub(start) < 48*time.Hour; now = now.Add(20 * time.Second) {
					if len(order) == 3 && now.After(start.Add(9*time.Hour-10*time.Minute-ahead)) {
						step(now, 1)
					} else {
						step(now, order[:2]...)
					}
				}
				if got := len(b.received(t)); got != want {
					t.Errorf("%s with a host that is %s ahead, in the order %v: %d messages in two days, want %d", spec, ahead, order, got, want)
				}
			}
		}
	}
}

// Such a host has the machine's data, by which Lima is five hours behind UTC.
func TestTimeThatAnOlderHostHasSentIsDone(t *testing.T) {
	b, nine := newBroker(t), time.Date(2027, 1, 4, 14, 0, 0, 0, time.UTC)
	step := stepAll(t, b, "0 9 * * *", -5*time.Hour, -6*time.Hour)
	step(nine.Add(-time.Minute), 0)
	step(nine, 0)
	text, err := b.bucket.Get(t.Context(), []byte("s"))
	if err == nil {
		err = b.bucket.Put(t.Context(), []byte("s"), regexp.MustCompile(`,"clock":{.*?}`).ReplaceAll(text, nil), 0)
	}
	step(nine.Add(time.Hour), 1)
	step(nine.Add(25*time.Hour), 1)
	if got := fmt.Sprint(b.received(t), err); got != "map[s 2027-01-04T14:00:00Z:1 s 2027-01-05T15:00:00Z:1] <nil>" {
		t.Error(got)
	}
}

func TestOlderHostFindsItsLaterTimeDone(t *testing.T) {
	b, nine := newBroker(t), time.Date(2027, 1, 4, 13, 0, 0, 0, time.UTC)
	step := stepAll(t, b, "0 9,10 * * *", -4*time.Hour)
	step(nine.Add(-time.Minute), 0)
	for _, due := range []time.Time{nine, nine.Add(time.Hour)} {
		step(due, 0)
		var raw struct{ Last time.Time }
		text, err := b.bucket.Get(t.Context(), []byte("s"))
		if err != nil || json.Unmarshal(text, &raw) != nil || !raw.Last.Equal(due.Add(time.Hour)) {
			t.Errorf("after %s, an older host reads %s, %v", due, text, err)
		}
	}
}

func TestTimesBeforeAnEnd(t *testing.T) {
	start := time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)
	end := start.Add(30 * time.Second)
	for missed, c := range map[schedule.Missed]struct {
		steps []time.Time
		want  int
	}{schedule.MissedNone: {[]time.Time{end, end.Add(time.Second)}, 3}, schedule.MissedAll: {[]time.Time{end.Add(9 * time.Hour)}, 3}} {
		b, sends := newBroker(t), 0
		o := b.options()
		o.Send = func(context.Context, string, drivers.Message, string) (string, error) { sends++; return "id", nil }
		all := []schedule.Schedule{{Name: "s", Times: schedule.Every(10*time.Second).Between(time.Time{}, end, "."), Missed: missed}}
		for _, now := range append([]time.Time{start}, c.steps...) {
			schedule.New(o).Step(t.Context(), now, all)
		}
		text, _ := b.bucket.Get(t.Context(), []byte("s"))
		if sends != c.want || stored.Check("", text, 1) == nil {
			t.Errorf("missed %s: %d messages, want %d; an older host must refuse %s", missed, sends, c.want, text)
		}
	}
}
