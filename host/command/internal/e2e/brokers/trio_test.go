package brokers_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// Three hosts are their own broker. Under load the leader is killed, then all of them, and then a disk is lost and
// replaced by one command. Every message that was accepted runs.
func TestTrio(t *testing.T) {
	t.Parallel()
	c := sitetest.NewTrio(t)
	c.Start()
	const part = 200
	c.Send(0, part)
	leader := c.Leader()
	other := (leader + 1) % 3
	c.Kill(leader)
	killed := time.Now()
	c.Send(part, part)
	t.Logf("the others confirmed %d messages %s after the leader was killed", part, time.Since(killed).Round(time.Millisecond))
	c.Start()

	c.Send(2*part, part)
	c.Kill(0)
	c.Kill(1)
	hosttest.Eventually(t, sitetest.Patience, "the last host to say that it is alone", func() bool {
		text, err := c.Sites[2].Get("/readyz")
		return err == nil && strings.Contains(text, "the cluster cannot work")
	})
	c.Kill(2)
	c.Start()

	c.Leader() // wait until all have everything
	c.Kill(other)
	if err := os.RemoveAll(filepath.Join(c.Sites[other].Dir, "data", "broker")); err != nil {
		t.Fatal(err)
	}
	c.Send(3*part, part)
	c.Start()
	pages := func() string {
		text, _, _ := c.Any().Do("status", "--severity", "page")
		return text
	}
	hosttest.Eventually(t, 2*sitetest.Patience, "a page for the lost disk", func() bool { return strings.Contains(pages(), "it lacks ") })
	c.Any().Must("cluster", "replace", c.Peers[other], c.Peers[other])
	hosttest.Eventually(t, sitetest.Patience, "the end of that page", func() bool { return !strings.Contains(pages(), "it lacks") })
	if ms := sitetest.Lines[embeddeddriver.Member](t, c.Any().Must("cluster", "status", "--json", "--wait", "1m")); len(ms) != 3 {
		t.Errorf("members after the replacement: %+v", ms)
	}
	hosttest.Eventually(t, 2*sitetest.Patience, "the queue to be empty", func() bool { return c.Any().Drained("q") })
	if dead := c.Any().Dead("q"); len(dead) != 0 {
		t.Errorf("%d dead letters, the first: %+v", len(dead), dead[0])
	}
	ends := c.Ended()
	for i := range 4 * part {
		if ends[strconv.Itoa(i)] == 0 {
			t.Errorf("message %d was accepted and never ran", i)
		}
	}
}

// A secret that other users can read is refused.
func TestClusterKeyIsPrivate(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, fmt.Sprintf(sitetest.TrioConfig, sitetest.TrioBroker([]string{"a.example:6222", "b.example:6222", "c.example:6222"}, 0)))
	s.Write("cluster.key", sitetest.TrioSecret)
	if err := os.Chmod(filepath.Join(s.Dir, "cluster.key"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, stderr, status := s.Do("run"); status != sitetest.ExitConfig || !strings.Contains(stderr, "brokers.b.secret: can be read by other users") {
		t.Errorf("status %d: %s", status, stderr)
	}
}

// One host moves to three. What was paused or cancelled there runs on none of them.
func TestImportKeepsPausesAndCancellations(t *testing.T) {
	t.Parallel()
	c := sitetest.NewTrio(t)
	configure := func(i int, text string) { c.Sites[i].Write("config.toml", "customer = 'header:Customer'\n"+text) }
	s := c.Sites[0]
	configure(0, fmt.Sprintf(sitetest.TrioConfig, "driver = 'embedded'\ndir = 'data/single'"))
	for _, site := range c.Sites {
		site.Effects("resting")
	}
	single := s.Start()
	s.Must("customers", "pause", "acme")
	s.Must("pause", "q")
	var ms []drivers.Message
	for i := range 10 {
		ms = append(ms, drivers.Message{ID: fmt.Sprint("of-acme-", i), Job: "work", Headers: drivers.Header{"Customer": {"acme"}}},
			drivers.Message{ID: fmt.Sprint("rests-", i), Job: "resting"})
	}
	s.SendAll("q", append(ms, drivers.Message{ID: "cancelled", Job: "work"}, drivers.Message{ID: "tree", Job: "work"},
		drivers.Message{ID: "last", Job: "work"}))
	s.Must("cancel", "q", "cancelled")
	s.Must("cancel", "--tree", "tree")
	single.Stop()
	s.Must("resume", "q")
	s.Must("pause", "q/resting")

	for i := range c.Sites {
		configure(i, c.Config(i))
	}
	c.Start()
	s.AwaitHosts(3)
	s.Must("cluster", "import", "data/single")
	s.Ran("last")
	hosttest.Eventually(t, sitetest.Patience, "the cancelled messages to end", func() bool { return s.Queue("q").Depth == len(ms) })
	if ran := s.Runs("--outcome", "success"); len(ran) != 1 {
		t.Errorf("the successes are %+v, want only that of the message last", ran)
	}
	if pauses := c.Sites[2].Queue("q").Pauses; len(pauses) != 1 || pauses[0].Job != "resting" {
		t.Errorf("another host has the pauses %+v, want that of the job resting", pauses)
	}
	s.Must("customers", "resume", "acme")
	s.Must("resume", "q")
	hosttest.Eventually(t, sitetest.Patience, "the resumed messages to end", func() bool { return s.Drained("q") })
}
