package operating_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// BenchmarkDeadCommands runs each command on 1,000 and on 10,000 dead letters, and reports how many times as long the
// second takes. It fails above 12, so it needs an idle machine.
func BenchmarkDeadCommands(b *testing.B) {
	for _, name := range slices.Sorted(maps.Keys(sitetest.EveryBroker)) {
		b.Run(name, func(b *testing.B) {
			// Cloudflare's limit on calls allows one replay a second.
			replays := name != "cloudflare"
			few, many := timeDeadCommands(b, name, 1000, replays), timeDeadCommands(b, name, 10_000, replays)
			b.ReportMetric(0, "ns/op")
			for _, command := range slices.Sorted(maps.Keys(few)) {
				ratio := many[command].Seconds() / few[command].Seconds()
				b.ReportMetric(ratio, command+"-ratio")
				b.Logf("%s: %s, then %s", command, few[command].Round(time.Millisecond), many[command].Round(time.Millisecond))
				if ratio > 12 {
					b.Errorf("%s takes %.1f times as long", command, ratio)
				}
			}
		})
	}
}

func timeDeadCommands(b *testing.B, broker string, letters int, replays bool) map[string]time.Duration {
	s := sitetest.New(b, sitetest.EveryBroker[broker].Start(b)+
		"[queues.q]\nbroker = \"b\"\nlease = \"10m\"\nconcurrency = 64\nretry = {}\n[admin]\nlisten = \"none\"\n")
	s.Effects("work")
	defer s.Start().Kill()
	m := drivers.Message{Job: "work", Payload: []byte(hosttest.Op('r', "", 12, ""))}
	for range letters / 100 {
		sent, err := s.Client().Send(b.Context(), "q", slices.Repeat([]drivers.Message{m}, 100))
		if err != nil || drivers.FirstError(sent) != nil {
			b.Fatal(err, drivers.FirstError(sent))
		}
	}
	awaitDead := func() {
		hosttest.Eventually(b, 10*sitetest.Patience, "the messages to die", func() bool {
			q := s.Queue("q")
			return q.Dead == letters && q.Depth == 0
		})
	}
	took := map[string]time.Duration{}
	// run fails unless the command's output has want that often.
	run := func(name, want string, times int, args ...string) {
		began := time.Now()
		out, stderr, status := s.Do(append([]string{"dead"}, args...)...)
		took[name] = time.Since(began)
		if got := strings.Count(out+stderr, want); status != 0 || got != times {
			b.Fatalf("dead %s: status %d, and %q %d times instead of %d\n%s", name, status, want, got, times, stderr)
		}
	}
	all := fmt.Sprintf(" %d of %[1]d", letters)
	awaitDead()
	run("list", `"entry"`, letters, "list", "q", "--json")
	run("causes", fmt.Sprintf(`"count":%d`, letters), 1, "list", "q", "--by-cause", "--json")
	run("show", `"entry"`, 1, "show", "q", s.Runs("-n", "1")[0].ID, "--json")
	if replays {
		s.Must("pause", "q", "--here") // the runs are not part of the command
		run("replay", "replayed"+all, 1, "replay", "q", "--all")
		s.Must("resume", "q", "--here")
		awaitDead()
	}
	run("drop", "dropped"+all, 1, "drop", "q", "--all")
	return took
}
