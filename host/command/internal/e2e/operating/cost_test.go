package operating_test

import (
	"fmt"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// countingBroker starts a broker. It returns the broker's settings, and a function that counts its calls once the host has ended.
type countingBroker func(t *testing.T) (settings string, calls func() int)

// A message that uses no feature has a bounded cost. Each bound lies less than one above what a message needs, so one more
// allocation or call for each message fails the test. The rest is for what a whole batch costs.
func TestCostOfOneMessage(t *testing.T) {
	t.Parallel()
	if info, _ := debug.ReadBuildInfo(); slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("under the race detector, pools drop their objects at random")
	}
	const messages = 20_000
	// A slow machine gives timers more turns. Most of this allowance is for Redis's search for orphans, and the ledger's writes.
	const allocationsASecond, callsASecond = 6000, 5000
	for driver, tc := range map[string]struct {
		start              countingBroker
		allocations, calls float64
	}{
		"memory":   {func(*testing.T) (string, func() int) { return "", func() int { return 0 } }, 7.1, 0},
		"nats":     {countingNATS, 11.3, 2.1},     // a publish and an acknowledgement
		"redis":    {countingRedis, 21.4, 6.5},    // three commands to send, two to receive, and one to acknowledge
		"postgres": {countingPostgres, 23.5, 0.4}, // only batches have transactions
	} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			settings, calls := tc.start(t)
			s := sitetest.New(t, fmt.Sprintf("[brokers.b]\ndriver = %q\n%s\n[queues.q]\nbroker = \"b\"\nlease = \"10m\"\n", driver, settings))
			c := s.Command("bench", "--queue", "q", "--json", "--ledger", "--count", strconv.Itoa(messages), "--rate", "0")
			c.Env = append(c.Env, "GOMAXPROCS=1") // with more, the size of batches depends on the speed of the machine
			c.Stderr = t.Output()
			began := time.Now()
			r := benched(t, string(checktest.Must(c.Output())(t)))
			took, each := time.Since(began).Seconds(), float64(calls())/messages
			maxAllocations := tc.allocations + allocationsASecond*r.Drain.Seconds/messages
			maxCalls := tc.calls + callsASecond*took/messages
			t.Logf("%.2f of %.2f allocations, and %.2f of %.2f calls", r.Drain.Allocs, maxAllocations, each, maxCalls)
			if r.Drain.Allocs > maxAllocations || each > maxCalls || (each == 0) != (tc.calls == 0) {
				t.Error("a message costs more than it may, or its calls were not counted")
			}
		})
	}
}

func countingNATS(t *testing.T) (string, func() int) {
	server := natstest.Start(t)
	nc := checktest.Must(nats.Connect(server.URL))(t)
	t.Cleanup(nc.Close)
	var requests atomic.Int64
	all := checktest.Must(nc.Subscribe(">", func(m *nats.Msg) {
		if !strings.HasPrefix(m.Subject, nats.InboxPrefix) && !strings.HasPrefix(m.Reply, "$JS.ACK.") { // no answer, and no delivery
			requests.Add(1)
		}
	}))(t)
	checktest.OK(t, "lifting the limits", all.SetPendingLimits(-1, -1))
	checktest.OK(t, "subscribing", nc.Flush())
	return fmt.Sprintf("url = %q", server.URL), func() int {
		checktest.OK(t, "draining the subscription", all.Drain())
		hosttest.Eventually(t, sitetest.Patience, "the subscription ends", func() bool { return !all.IsValid() })
		return int(requests.Load())
	}
}

func countingRedis(t *testing.T) (string, func() int) {
	server := redistest.Start(t, "appendonly no")
	client := redis.NewClient(&redis.Options{Addr: server.Addr})
	t.Cleanup(func() { checktest.OK(t, "closing the client", client.Close()) })
	return fmt.Sprintf("url = %q", server.URL), func() int {
		stats := checktest.Must(client.InfoMap(t.Context(), "stats").Result())(t)
		return checktest.Must(strconv.Atoi(stats["Stats"]["total_commands_processed"]))(t)
	}
}

func countingPostgres(t *testing.T) (string, func() int) {
	server := pgtest.Start(t)
	return fmt.Sprintf("url = %q", server.URL), func() int {
		hosttest.Eventually(t, sitetest.Patience, "the host's sessions have reported and ended", func() bool {
			return server.Query("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'") == "1"
		})
		return checktest.Must(strconv.Atoi(server.Query("SELECT sum(xact_commit + xact_rollback) FROM pg_stat_database")))(t)
	}
}
