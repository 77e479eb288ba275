package instances_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const shopJobs = `[{"name": "Place order", "data": {}},
	{"name": "again", "data": {"name": "kept", "opts": {"jobId": "kept-ü"}}},
	{"name": "again", "data": {"name": "throttled", "opts": {"deduplication": {"id": "t", "ttl": 3600000}}}},
	{"name": "again", "data": {"name": "removed", "opts": {"jobId": "removed"}}},
	{"name": "again", "data": {"name": "single", "opts": {"deduplication": {"id": "s"}}}}]`

func shopNotes(log string) string {
	notes := regexp.MustCompile(`<(run|progress|completed|failed) .*?>`).FindAllString(log, -1)
	slices.Sort(notes)
	return strings.Join(notes, "\n")
}

// The application runs with the configuration that build suggests.
func TestSameAsBullMQ(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "")
	packages := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_BULLMQ"), "node_modules")
	if err := os.Symlink(packages, filepath.Join(s.Dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"shop.mjs", "producer.mjs"} {
		s.Write(name, string(sitetest.Testdata(t, "bullmq/"+name)))
	}
	node := exec.CommandContext(t.Context(), "node", filepath.Join(s.Dir, "producer.mjs"), shopJobs)
	node.Env = append(os.Environ(), "REDIS_URL="+redistest.Start(t).URL)
	onNode, err := node.CombinedOutput()
	want := shopNotes(string(onNode))
	if err != nil || want == "" {
		t.Fatalf("on BullMQ: %v\n%s", err, onNode)
	}

	built := sitetest.Lines[struct{ Config string }](t, s.Must("build", "shop.mjs", "--json"))[0]
	module := filepath.Join(s.Dir, "shop.wasm")
	s = sitetest.New(t, strings.Replace(built.Config, `"embedded"`, `"memory"`, 1))
	if err := os.Rename(module, s.Plugin("shop.wasm")); err != nil {
		t.Fatal(err)
	}
	host := s.Start()
	s.AwaitLoaded("shop")
	var jobs []struct {
		Name string
		Data json.RawMessage
	}
	if err := json.Unmarshal([]byte(shopJobs), &jobs); err != nil {
		t.Fatal(err)
	}
	for _, job := range jobs {
		s.Must("send", "orders", job.Name, "--payload", string(job.Data), "--header", abi.HeaderMaxAttempts+"=1")
		hosttest.Eventually(t, sitetest.Patience, "empty queues", func() bool { return s.Drained("orders") && s.Drained("ordersteps") })
	}
	if dead := s.Dead("ordersteps"); len(dead) != 4 {
		t.Errorf("there are %d dead letters, want the hopeless job and the 3 broken ones", len(dead))
	}
	host.Stop()
	if got := shopNotes(host.All()); got != want {
		t.Errorf("the handler has noted\n%s\n\nand BullMQ\n%s\n\n%s", got, want, host.Tail())
	}
}
