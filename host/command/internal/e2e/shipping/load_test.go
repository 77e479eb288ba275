package shipping_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// Three hosts under steady load get deploys, rollbacks and canaries, half of them broken, while hosts and commands are killed.
// Then a fourth host with a read-only root joins. `make soak-deploys` runs the full size.
func TestChangesUnderKills(t *testing.T) {
	t.Parallel()
	changes, kills := 8, 2
	if sitetest.Soak() {
		changes, kills = 50, 20
	}
	for name, start := range everyStore {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := &churn{installation: newInstallation(t, start(t)), serving: numbered(t, succeeds, 0)}
			c.startThree()
			c.members[0].ExpectError("plugin refused")
			c.modules = [][]byte{c.serving}
			c.members[0].deploy("work", c.serving)
			other := sitetest.Lettered(t, 'B')
			c.members[1].deploy("other", other)
			stopLoad := c.startLoad()

			// A command waits for a killed host for as long as that counts as living. So only the first changes are free of kills,
			// and only their commands are awaited.
			calm := changes / 4
			for i := range changes {
				killsDue := (i + 1 - calm) * kills / (changes - calm)
				c.carryOut(c.plan(i), c.kills < killsDue)
			}
			t.Logf("%d kills, of which %d hit the host of the command, and %d a running canary", c.kills, c.killsOfTarget, c.killsInCanary)

			c.expireLooseEnds()
			c.carryOut(c.deployment(changes+1), false)
			c.awaitAgreement()
			c.joinReadOnly(other)
			c.checkMessages(stopLoad())
			c.checkModules()
		})
	}
}

// churn is an installation whose job is changed all the time.
type churn struct {
	*installation
	modules           [][]byte // all that were deployed
	serving, previous []byte

	kills, killsOfTarget, killsInCanary int
}

// plannedChange is a command, and what must come of it.
type plannedChange struct {
	args    []string
	module  []byte // for the file new.wasm
	serving []byte // the module that serves afterwards
	status  int
	canary  bool
}

// plan returns change number i. Each second one is broken.
func (c *churn) plan(i int) plannedChange {
	version := i + 1
	broken := []byte{traps, 0, loops, rejects, givesUp, retries}[i/2%6]
	switch {
	case i%2 == 1 && broken == 0:
		unloadable := [][]byte{numbered(c.t, succeeds, version)[:100], sitetest.TreeFile(c.t, "host/internal/config/plugindir/testdata/start_trap.wasm")}
		return plannedChange{args: deployNew, module: unloadable[rand.N(2)], serving: c.serving, status: sitetest.ExitNotFine}
	case i%2 == 1:
		p := plannedChange{args: deployCanary, module: numbered(c.t, broken, version), serving: c.serving, status: sitetest.ExitNotFine, canary: true}
		if broken == loops {
			p.args = slices.Concat(p.args, []string{"--sidecar", "brief.toml"})
		}
		return p
	case i%6 == 2:
		module := numbered(c.t, succeeds, version)
		return plannedChange{args: deployCanary, module: module, serving: module, canary: true}
	case i%6 == 4: // it names its version, so that it can be repeated
		return plannedChange{args: []string{"rollback", "work", sha256Of(c.previous)}, serving: c.previous}
	}
	return c.deployment(version)
}

var (
	deployNew    = []string{"deploy", "new.wasm", "--job", "work"}
	deployCanary = slices.Concat(deployNew, []string{"--canary", "50%", "--successes", "6", "--failures", "4"})
)

func (c *churn) deployment(version int) plannedChange {
	module := numbered(c.t, succeeds, version)
	return plannedChange{args: deployNew, module: module, serving: module}
}

// reached reports whether the versions show the change. A refused deploy shows nothing.
func (p plannedChange) reached(v shipping.Versions) bool {
	digestOf := func(number int) string {
		i := slices.IndexFunc(v.Versions, func(v shipping.Version) bool { return v.Number == number })
		if i < 0 {
			return ""
		}
		return v.Versions[i].Digest
	}
	if p.canary && (v.Canary == nil || v.Canary.State == record.Running || digestOf(v.Canary.Version) != sha256Of(p.module)) {
		return false
	}
	return digestOf(v.Serving) == sha256Of(p.serving)
}

func hasEnded(p *sitetest.Process) bool {
	select {
	case <-p.Done:
		return true
	default:
		return false
	}
}

// carryOut makes a change through some host. Once a host was killed, it repeats commands that fail, as an operator would.
func (c *churn) carryOut(p plannedChange, kill bool) {
	c.t.Helper()
	target := c.members[rand.N(len(c.members))]
	target.Write("brief.toml", `timeout = "200ms"`)
	if p.module != nil {
		target.Write("new.wasm", string(p.module))
		c.modules = append(c.modules, p.module)
	}
	command := target.Launch(target.Command(p.args...))
	if kill {
		c.killDuring(p, target, command)
	}
	refused := p.status != 0 && !p.canary
	if c.kills == 0 || refused {
		if status := command.Wait(); status != p.status && (c.kills == 0 || status == 0) {
			c.t.Fatalf("%v: status %d, want %d\n%s", p.args, status, p.status, command.All())
		}
	}
	hosttest.Eventually(c.t, 2*sitetest.Patience, fmt.Sprint("the effect of ", p.args), func() bool {
		ended := hasEnded(command)
		v, err := target.versions()
		if err != nil || v.Incomplete != "" {
			return false
		}
		if p.reached(v) {
			return true
		}
		running := v.Canary != nil && v.Canary.State == record.Running
		if ended && !running {
			if c.kills == 0 {
				c.t.Fatalf("%v has ended without its effect: %+v\n%s", p.args, v, command.All())
			}
			c.t.Logf("repeating %v after: %s", p.args, command.All())
			command = target.Launch(target.Command(p.args...))
		}
		return false
	})
	command.Kill()
	if p.status == 0 {
		c.previous = c.serving
		c.serving = p.serving
	}
}

// killDuring kills a host and starts it again, while the target loads the module or runs the canary. Sometimes the command dies too.
func (c *churn) killDuring(p plannedChange, target *member, command *sitetest.Process) {
	hosttest.Eventually(c.t, sitetest.Patience, "the change to begin", func() bool {
		if hasEnded(command) || (!p.canary && target.Handler("work").Pending) {
			return true
		}
		v, err := target.versions()
		if err == nil && v.Canary != nil && v.Canary.State == record.Running {
			c.killsInCanary++
			return true
		}
		return err == nil && p.status == 0 && p.reached(v)
	})
	victim := target
	if c.kills%2 == 1 {
		victim = c.members[rand.N(len(c.members))]
	}
	if victim == target {
		c.killsOfTarget++
	}
	if c.kills%3 == 1 {
		command.Kill()
	}
	c.kills++
	victim.process.Kill()
	victim.start()
}

// startLoad sends messages through changing hosts. stop returns the payloads of the confirmed messages.
func (c *churn) startLoad() (stop func() []string) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var mu sync.Mutex
	var confirmed []string
	var senders sync.WaitGroup
	for i, m := range c.members {
		client := m.Client()
		senders.Go(func() {
			every := 100 * time.Millisecond
			if sitetest.Soak() {
				every /= 10
			}
			pace := time.NewTicker(every)
			defer pace.Stop()
			for n := 0; ctx.Err() == nil; n++ {
				<-pace.C
				payload := fmt.Sprintf("%d-%d.", i, n)
				brief, done := context.WithTimeout(ctx, 2*time.Second) // a dead leader does not answer
				sent, err := client.Send(brief, "q", []drivers.Message{{Job: "work", Payload: []byte(payload)}})
				done()
				if err == nil && drivers.FirstError(sent) == nil {
					mu.Lock()
					confirmed = append(confirmed, payload)
					mu.Unlock()
				}
			}
		})
	}
	stop = func() []string {
		cancel()
		senders.Wait()
		return confirmed
	}
	c.t.Cleanup(func() { stop() })
	return stop
}

// expireLooseEnds stands for the ten minutes during which the change of a killed host keeps all pieces in the store.
func (c *churn) expireLooseEnds() {
	board := c.bucket(catalog.BucketName)
	board.put("loose", regexp.MustCompile(`"until":"\d{4}`).ReplaceAll(board.get("loose"), []byte(`"until":"2001`)))
}

// awaitAgreement waits until the killed hosts are forgotten, and expects that the three others serve one version.
func (c *churn) awaitAgreement() {
	c.t.Helper()
	hosttest.Eventually(c.t, sitetest.Patience, "three hosts that are ready", func() bool {
		v, err := c.members[0].versions()
		return err == nil && len(v.Hosts) == 3 && !slices.ContainsFunc(v.Hosts, func(h shipping.HostState) bool { return h.State != shipping.Ready })
	})
	for _, m := range c.members {
		m.serves("work", c.serving)
	}
}

// readOnlyRoot runs its arguments in a mount namespace in which only the folder data can be written.
const readOnlyRoot = `
mount --bind data data
for at in $(cut -d ' ' -f 2 /proc/self/mounts); do
	case $at in /proc* | /dev* | /sys* | "$PWD/data") ;; *) mount -o remount,bind,ro "$at" 2>/dev/null || true ;; esac
done
if [ -w . ] || [ -w /tmp ] || [ ! -w data ]; then echo "the mounts are not as they should be" >&2; exit 1; fi
exec "$@"`

// joinReadOnly starts a fourth host without modules, and expects that it serves all jobs and runs messages.
func (c *churn) joinReadOnly(other []byte) {
	c.t.Helper()
	m := c.add()
	if err := os.Remove(filepath.Join(m.Dir, "data", "cache")); err != nil { // a link to the tests' shared cache
		c.t.Fatal(err)
	}
	if c.store.driver == "redis" || c.store.driver == "embedded" { // the other stores try an empty directory
		if err := os.Remove(m.Plugin("")); err != nil {
			c.t.Fatal(err)
		}
	}
	confined := func(args ...string) *exec.Cmd {
		command := exec.Command("unshare", append([]string{"--map-root-user", "--mount", "sh", "-euc", readOnlyRoot, "sh"}, args...)...)
		command.Dir = m.Dir
		command.Env = m.Command().Env
		return command
	}
	run := confined(os.Args[0], "run")
	if out, err := confined("true").CombinedOutput(); err != nil {
		c.t.Logf("the fourth host gets a writable root, because this machine allows no mounts: %v: %s", err, out)
		run = m.Command("run")
	}
	m.process = m.StartWith(run)
	m.awaitServing("work", c.serving)
	m.awaitServing("other", other)
	for _, old := range c.members[:3] {
		old.Must("pause", "q", "--here")
	}
	const version = 1000
	c.serving = numbered(c.t, succeeds, version)
	c.modules = append(c.modules, c.serving)
	m.deploy("work", c.serving)
	c.runsOn(m, version)
	for _, old := range c.members[:3] {
		old.Must("resume", "q", "--here")
	}
}

// checkMessages expects that a working version has run each message, and that none has had a failure.
func (c *churn) checkMessages(confirmed []string) {
	c.t.Helper()
	hosttest.Eventually(c.t, 2*sitetest.Patience, "an empty queue", func() bool { return c.members[0].Drained("q") })
	var lost, failed []string
	for _, payload := range confirmed {
		runs := c.runsOf(payload)
		if len(runs) == 0 {
			lost = append(lost, payload)
		}
		if slices.ContainsFunc(runs, func(r reportedRun) bool { return r.failures > 0 }) {
			failed = append(failed, payload)
		}
	}
	c.t.Logf("%d messages", len(confirmed))
	if len(lost) > 0 || len(failed) > 0 {
		c.t.Errorf("of %d messages, these were lost: %v, and these had a failure: %v; want none", len(confirmed), lost, failed)
	}
	if letters := c.members[0].Dead("q"); len(letters) > 0 {
		c.t.Errorf("%d dead letters, want none; the first: %+v", len(letters), letters[0])
	}
}

// checkModules expects that the store has the modules of the kept versions, and no others.
func (c *churn) checkModules() {
	c.t.Helper()
	v, err := c.members[0].versions()
	if err != nil || len(v.Versions) > record.Kept {
		c.t.Fatalf("%d versions are kept, want at most %d; error: %v", len(v.Versions), record.Kept, err)
	}
	var kept, gone [][]byte
	for _, module := range c.modules {
		if slices.ContainsFunc(v.Versions, func(v shipping.Version) bool { return v.Digest == sha256Of(module) }) {
			kept = append(kept, module)
		} else {
			gone = append(gone, module)
		}
	}
	c.awaitPieces(kept, gone)
}
