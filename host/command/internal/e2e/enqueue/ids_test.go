package enqueue_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// The job "order" adds a job with an id. That job returns, or catches a refusal, or hangs until its timeout.
const jobsWithIDs = `import { Queue, Worker } from "bullmq";
const steps = new Queue("steps");
new Worker("orders", async ({ data }) => { await steps.add(data.does, {}, { jobId: data.id, removeOnFail: data.removed }); });
new Worker("steps", async ({ name }) => {
  if (name === "refused") await fetch("http://shop.example/").catch(() => {});
  if (name === "hangs") await new Promise((wake) => setTimeout(wake, 3_600_000));
  return "has run";
});`

func TestJobIDsFollowTheHostsVerdict(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, `[admin]
listen = "none"
[brokers.b]
driver = "embedded"
[queues.orders]
broker = "b"
handler = "app"
[queues.steps]
broker = "b"
handler = "app"
[handlers.app]
timeout = "10s"
send = ["steps"]
kv = {}
`)
	s.Write("app.mjs", jobsWithIDs)
	s.Must("build", "app.mjs", "-o", s.Plugin("app.wasm"))
	s.Start()
	s.AwaitLoaded("app")
	added := 0
	add := func(id, does string, removed bool) (result string) {
		s.Says(fmt.Sprintf(`send orders order --wait --payload {"id":%q,"does":%q,"removed":%t}`, id, does, removed), 0)
		added++
		hosttest.Eventually(t, sitetest.Patience, "the end of the added job", func() bool {
			runs := s.Runs("--queue", "steps")
			if len(runs) == added {
				result = string(runs[0].Result)
			}
			return len(runs) == added
		})
		return result
	}
	for _, tc := range []struct {
		first   string
		removed bool
		want    string
	}{
		{"returns", true, "a duplicate"},
		{"refused", true, "has run"},
		{"hangs", true, "has run"},
		{"refused", false, "a duplicate"},
	} {
		id := fmt.Sprint(tc.first, "-", tc.removed)
		add(id, tc.first, tc.removed)
		if got := add(id, "returns", tc.removed); !strings.Contains(got, tc.want) {
			t.Errorf("after a job that %s, with removeOnFail: %t, the next job with its id gives %q, want %q", tc.first, tc.removed, got, tc.want)
		}
	}
}
