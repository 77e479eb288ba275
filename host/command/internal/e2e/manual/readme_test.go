package manual_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/cfdriver"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/sqsdriver"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// The table in docs/reference/brokers.md agrees with the capabilities that the drivers state.
func TestManualShowsCaps(t *testing.T) {
	page, err := os.ReadFile(sitetest.Root + "docs/reference/brokers.md")
	if err != nil {
		t.Fatal(err)
	}
	caps := []drivers.Caps{embeddeddriver.Caps(), natsdriver.Caps(), redisdriver.Caps(), pgdriver.Caps(), rabbitdriver.Caps(),
		sqsdriver.Caps(), cfdriver.Caps(), memdriver.Caps()}
	row := func(name string, cell func(drivers.Caps) string) {
		line := "| " + name + " |"
		for _, c := range caps {
			line += " " + cell(c) + " |"
		}
		if !strings.Contains(string(page), line+"\n") {
			t.Errorf("docs/reference/brokers.md lacks the row\n%s", line)
		}
	}
	flag := func(f func(drivers.Caps) bool) func(drivers.Caps) string {
		return func(c drivers.Caps) string {
			if f(c) {
				return "yes"
			}
			return "no"
		}
	}
	duration := func(f func(drivers.Caps) time.Duration, zero string) func(drivers.Caps) string {
		return func(c drivers.Caps) string {
			if d := f(c); d != 0 {
				return fmt.Sprint(d)
			}
			return zero
		}
	}
	row("longest delay in one step", duration(func(c drivers.Caps) time.Duration { return c.MaxDelay }, "any"))
	row("delays are rounded up to", duration(func(c drivers.Caps) time.Duration { return c.Granularity }, "exact"))
	row("leases can be renewed", flag(func(c drivers.Caps) bool { return c.Renewable }))
	row("refuses settlements after a lost lease", flag(func(c drivers.Caps) bool { return c.Fenced }))
	row("failure counts survive a crash", flag(func(c drivers.Caps) bool { return c.ExactCounts }))
	row("keeps the counts of rejected messages", flag(func(c drivers.Caps) bool { return c.RejectCounted }))
	row("dead-letters in one transaction", flag(func(c drivers.Caps) bool { return c.AtomicDead }))
	row("lists dead letters without consuming them", flag(func(c drivers.Caps) bool { return c.BrowseDead }))
	row("its own message ids survive retries", flag(func(c drivers.Caps) bool { return c.StableIDs }))
	row("first deliveries are in order", flag(func(c drivers.Caps) bool { return c.Ordered }))
	row("due retries can delay new messages", flag(func(c drivers.Caps) bool { return c.DueFirst }))
	row("a message that its handler has delayed need not wait behind the backlog", flag(func(c drivers.Caps) bool { return c.DeferredFirst }))
	row("durable", flag(func(c drivers.Caps) bool { return c.Durable }))
	row("drops duplicates by idempotency key", flag(func(c drivers.Caps) bool { return c.Keys }))
	row("has priorities", flag(func(c drivers.Caps) bool { return c.Priorities }))
	row("finds delayed messages by id", flag(func(c drivers.Caps) bool { return c.FindDelayed }))
	row("finds ready messages by id", flag(func(c drivers.Caps) bool { return c.FindReady }))
	row("lists stored keys by prefix without reading the others", flag(func(c drivers.Caps) bool { return c.SeeksPrefix }))
}

// The commands of the README's console session print the output that the README shows.
func TestReadmeSession(t *testing.T) {
	sitetest.Tour(t, string(sitetest.TreeFile(t, "README.md")), os.Args[0])
}

// make run refuses to start if another program listens on its address.
func TestMakeRunWantsItsAddress(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	script, err := os.ReadFile(sitetest.Root + ".make/run")
	if err != nil {
		t.Fatal(err)
	}
	s := sitetest.New(t, fmt.Sprintf("[admin]\nlisten = %q\n", l.Addr()))
	if err := os.Mkdir(filepath.Join(s.Dir, ".make"), 0o700); err != nil {
		t.Fatal(err)
	}
	s.Write(".make/run", string(script))
	c := exec.Command("bash", filepath.Join(s.Dir, ".make", "run"))
	c.Env = append(os.Environ(), "GUESTHAND_CONFIG=")
	out, err := c.CombinedOutput()
	if want := l.Addr().String() + " is in use"; err == nil || !strings.Contains(string(out), want) {
		t.Errorf("%v, want %q: %s", err, want, out)
	}
}
