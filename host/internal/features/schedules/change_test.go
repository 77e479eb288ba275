package schedules_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestScheduleSendsFromItsStartUntilItsEnd(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a, _ := s.Start("a"), s.Start("b")
		put(a.Client, "User:42", `"every":"7s","payload":"0","overlap":"skip","start":"2000-01-01 00:00:20","end":"2000-01-01 00:00:34"`).OK()
		s.Pass(5 * time.Minute)
		var keys []string
		for _, r := range checktest.Must(a.AllRuns(t.Context(), ledger.Filter{}))(t).Items {
			keys = append(keys, strings.TrimPrefix(r.Key, "schedule/User:42@9466848"))
		}
		checktest.Equal(t, "the seconds of the messages", keys, []string{"34", "27", "20"})
		d := featuretest.Read[schedules.Detail](a.Call("GET /v1/schedules/User:42", nil))
		checktest.Equal(t, "the ended schedule", []any{d.Next, d.Upcoming, d.Warnings, len(a.ProblemsOf("schedule"))},
			[]any{time.Time{}, []time.Time{}, []string{"the schedule has no further time before its end"}, 0})
	})
}

func TestOlderHostsNeverGetAScheduleThatTheyWouldSendWrongly(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a, newer := s.Start("a"), map[string]string{"a:b": "", "B": "", "c": `,"start":"2030-01-01"`, "d": `,"end":"2030-01-01"`}
		readsIt := func(name string) bool {
			return stored.Check("", checktest.Must(s.Bucket(schedules.Bucket).Get(t.Context(), []byte("schedule/"+name)))(t), 1) == nil
		}
		leave := s.Pretend("old", `{"worker":"old"}`)
		put(a.Client, "plain", `"every":"1d"`).OK()
		for name, fields := range newer {
			put(a.Client, name, `"every":"1d"`+fields).Refused(409, "host old runs an older guesthand")
		}
		checktest.Equal(t, "whether it reads a plain one, and the problems", []any{readsIt("plain"), len(a.ProblemsOf(problems.OlderHost))}, []any{true, 0})
		leave()
		for name, fields := range newer {
			put(a.Client, name, `"every":"1d"`+fields).OK()
			a.Call("POST /v1/schedules/"+name+"/pause", nil).OK()
			checktest.Equal(t, "whether an older host reads "+name, readsIt(name), false)
		}
		defer s.Pretend("old", `{"worker":"old"}`)()
		checktest.Equal(t, "the problems when it returns", len(a.ProblemsOf(problems.OlderHost)), 1)
		put(a.Client, "c", `"every":"1d"`).OK()
		checktest.Equal(t, "whether it reads one that has lost its start", readsIt("c"), true)
	})
}

func TestNameOfAnotherCustomersScheduleIsRefused(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		put(a.Client, "s", `"every":"1d"`).OK()
		put(a.Client, "s", `"every":"1d","customer":"acme-eu"`).OK()
		for _, customer := range []string{"acme", ""} {
			put(a.Client, "s", `"every":"1d","customer":"`+customer+`"`).Refused(409, "belongs to the customer acme-eu")
		}
		put(a.Client, "s", `"every":"2d","customer":"acme-eu"`).OK()
	})
}

func TestSettingAnUnchangedScheduleReadsItOnce(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		const fields = `"cron":"0 6 1 1 *","end":"2030-01-01","headers":{"A":["b"]}`
		first := put(a.Client, "s", fields)
		s.Pass(time.Minute + 50*time.Millisecond)
		var calls []string
		s.Fail(func(c featuretest.Call) error {
			calls = append(calls, c.Key)
			return nil
		})
		again := put(a.Client, "s", fields)
		s.Fail(nil)
		checktest.Equal(t, "the answer and the calls to the store", []any{again.Body, calls}, []any{first.Body, []string{"schedule/s"}})
	})
}

func TestWarningsOfAStoredSchedule(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		for fields, want := range map[string]string{`"job":"job"`: "[]", `"job":"jbo"`: `[this host has no handler "jbo"`, `"timezone":"EST"`: `["EST" has no`} {
			got := fmt.Sprint(featuretest.Read[schedules.Detail](put(a.Client, "s", `"cron":"0 6 1 1 *",`+fields)).Warnings)
			checktest.Equal(t, "whether "+got+" begins with "+want, strings.HasPrefix(got, want), true)
		}
		put(a.Client, "s", `"headers":{`+strings.Repeat(`"a":["b"],`, 200_000)).Refused(413, "may have 32768 bytes")
	})
}
