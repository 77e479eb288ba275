package schedule_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

func mustCron(t *testing.T, spec, zone string) schedule.Times {
	t.Helper()
	location, err := time.LoadLocation(zone)
	if err != nil {
		t.Fatal(err)
	}
	times, err := schedule.Cron(spec, location)
	if err != nil {
		t.Fatalf("%s %v", spec, err)
	}
	return times
}

func TestDays(t *testing.T) {
	for fields, want := range map[string]string{ // 1 February 2028 is a Tuesday, and the month has 29 days
		"* * MON-SUN":       "02-01 02-02 02-03 02-04 02-05 02-06 02-07",
		"* * sat-sun":       "02-05 02-06 02-12",
		"* * Friday-Monday": "02-04 02-05 02-06 02-07 02-11",
		"* * 1-7/2":         "02-02 02-04 02-06 02-07",
		"* * 5-7,tues":      "02-01 02-04 02-05 02-06 02-08",
		"L * *":             "02-29 03-31 04-30",
		"15,l-1 * ?":        "02-15 02-28 03-15 03-30",
		"* * 1#1":           "02-07 03-06 04-03",
		"* * 7#4,TUE#5":     "02-27 02-29 03-26",
		"* * TUEL":          "02-29 03-28 04-25",
		"1 November-FEB *":  "02-01 11-01 12-01 01-01",
	} {
		times, next := mustCron(t, "0 9 "+fields, "UTC"), at(t, "2028-02-01T00:00:00Z")
		var got []string
		for range strings.FieldsSeq(want) {
			next = times.Next(next)
			got = append(got, next.Format("01-02"))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %s, want %s", fields, got, want)
		}
	}
}

// Hosts of earlier releases use this library. Beside them, each expression that it takes must have the same times.
func TestSameTimesAsRobfigCron(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	field := func(minimum, maximum int, names ...string) string {
		var items []string
		for range 1 + r.IntN(2) {
			a, step := minimum+r.IntN(maximum-minimum+1), 1+r.IntN(maximum+3)
			b := a + r.IntN(maximum-a+1)
			forms := append([]string{"*", "*", "?", fmt.Sprint(a), fmt.Sprintf("%02d,", a), fmt.Sprint(a, "-", b),
				fmt.Sprint("*/", step), fmt.Sprint(a, "/", step), fmt.Sprint(a, "-", b, "/", step)}, names...)
			items = append(items, forms[r.IntN(len(forms))])
		}
		return strings.Join(items, ",")
	}
	specs := []string{"@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly"}
	for range 1000 {
		specs = append(specs, strings.Join([]string{field(0, 59), field(0, 23), field(1, 28), field(1, 12, "Feb-NOV"),
			field(0, 6, "sun", "mon-fri/2")}, " "))
	}
	for _, spec := range specs {
		theirs, err := cron.ParseStandard("TZ=UTC " + spec)
		if err != nil {
			t.Fatal(err)
		}
		ours, after := mustCron(t, spec, "UTC"), noon.Add(time.Duration(r.Int64N(int64(1000*24*time.Hour))))
		for range 10 {
			got, want := ours.Next(after), theirs.Next(after)
			if !got.Equal(want) {
				t.Fatalf("%s after %s: got %s, want %s", spec, after, got, want)
			}
			after = want
		}
	}
}

// An expression for every hour comes whenever the clocks show a time of it, also on days without a midnight.
func TestEveryHourFollowsTheClocks(t *testing.T) {
	for name, day := range map[string]time.Weekday{"Africa/Cairo": time.Friday, "Asia/Beirut": time.Sunday, // when they change
		"America/Santiago": time.Sunday, "America/Havana": time.Sunday, "Australia/Lord_Howe": time.Sunday, "Europe/Paris": time.Sunday} {
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, year := range []int{2027, 2040} { // the second is a leap year, and its changes are computed from a rule
			start := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
			times, last := mustCron(t, fmt.Sprintf("0,45 * * * %d", day), name), start.Add(-time.Second)
			for now := start; now.Sub(start) < 375*24*time.Hour; now = now.Add(15 * time.Minute) {
				if shown := now.In(zone); shown.Weekday() != day || !slices.Contains([]int{0, 45}, shown.Minute()) {
					continue
				}
				if last = times.Next(last); !last.Equal(now) {
					t.Fatalf("%s: got %s, want %s", times, last, now.In(zone))
				}
			}
		}
	}
}

func TestDoubts(t *testing.T) {
	for spec, want := range map[string]string{
		"*/90 * * * *":                    `only the first value of its range, once in each hour; write every = "90m"`,
		"0-59/90 * * * *":                 `every = "90m"`,
		"0 */36 * * *":                    `every = "36h"`,
		"*/45 * * * *":                    `begins again in each hour; write every = "45m", or write 0-59/45`,
		"0 0 2/10 * *":                    `every = "10d", or write 2-31/10`,
		"0 0 1 */5 *":                     "list the months",
		"0 0 1-7 * */7":                   "MON#1 is the first Monday",
		"0 0 13 * FRI":                    "either the day of the month or the day of the week",
		"* 6 * * *":                       "60 times",
		"* */2 * * *":                     "60 times",
		"0 0 31 * *":                      "write L",
		"0 9 ? * 2-6":                     "comes on TUE-SAT, because 1 is Monday as in crontab; at EventBridge and in Quartz, which have the ?, 1 is Sunday; write MON-FRI",
		"0 9 ? * *-9223372036854775807/2": "comes on",
		"0 9 ? * 1,7":                     "write SUN,SAT for their days, or MON,SUN if",
		"0 9 ? * 2#1,6L":                  "write MON#1,FRIL for",

		"0 9 ? * MON#1": "", "0 9 ? * 0-4": "", "0 9 ? * 1-7": "", "0 9 ? * */7": "", "0 9 * * 2-6": "",
		"* * * * *": "", "* 9-17 * * *": "", "0-59 6 * * *": "", "5/15 */6 * */3 *": "", "0-59/45 * * * *": "",
		"*/60 */24 * * *": "", "0 0 29 2 *": "", "0 0 L * *": "", "0 0 * * SUN#1": "", "@hourly": "",
	} {
		got := strings.Join(mustCron(t, spec, "UTC").Doubts(), "\n")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", spec, got, want)
		}
	}
}

func FuzzCron(f *testing.F) {
	for _, spec := range []string{"0 6 * * 1-5", "*/9223372036854775807 22-2 L-30 * 7#5", "@daily", ", * * * 7/2", "0 0 l-99 * 9l"} {
		f.Add(spec)
	}
	f.Fuzz(func(t *testing.T, spec string) {
		times, err := schedule.Cron(spec, time.UTC)
		if next := times.Next(noon); err == nil && !next.IsZero() && !next.After(noon) {
			t.Errorf("%q comes at %s", spec, next)
		}
	})
}
