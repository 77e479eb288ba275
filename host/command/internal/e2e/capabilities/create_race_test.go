package capabilities_test

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Six runs on the three hosts of a cluster create the same keys. Each key has one winner, and no call fails.
func TestRunsRaceForKeys(t *testing.T) {
	if os.Getenv("GUESTHAND_TEST_LARGE") == "" {
		t.Skip("make test-large runs it; the drivers' tests race for fewer keys")
	}
	t.Parallel()
	const runs, keys = 6, 1000
	c := sitetest.NewTrio(t)
	for i, s := range c.Sites {
		s.Write("config.toml", strings.NewReplacer("concurrency = 8", "concurrency = 2",
			`send = ["done"]`, "kv = {}\ntimeout = \"5m\"").Replace(c.Config(i)))
	}
	c.Start()
	var ops []byte
	for key := range keys {
		ops = append(ops, hosttest.Op('c', strconv.Itoa(key), 0, "x")...)
	}
	ms := make([]drivers.Message, runs)
	for i := range ms {
		ms[i] = drivers.Message{Job: "work", Payload: ops}
	}
	if sent, err := c.Any().Client().Send(t.Context(), "q", ms); err != nil || drivers.FirstError(sent) != nil {
		t.Fatal(err, sent)
	}
	var rows []ledger.Row
	hosttest.Eventually(t, 5*sitetest.Patience, "the runs", func() bool {
		rows = c.Any().Runs()
		return len(rows) >= runs
	})
	winners, hosts := make([]int, keys), map[string]int{}
	for _, r := range rows {
		results := hosttest.Results(r.Result)
		if len(results) != keys {
			t.Fatalf("a run has %d results: %s", len(results), r.Error)
		}
		won := 0
		for key, result := range results {
			if result != 0 && result != 1 {
				t.Errorf("key %d: a call failed with %d", key, result)
			} else if result == 0 {
				winners[key]++
				won++
			}
		}
		hosts[r.Worker]++
		t.Logf("a run on %s won %d keys", r.Worker, won)
	}
	for key, n := range winners {
		if n != 1 {
			t.Errorf("key %d has %d winners", key, n)
		}
	}
	if len(hosts) != len(c.Hosts) {
		t.Errorf("the runs were not on all hosts: %v", hosts)
	}
}
