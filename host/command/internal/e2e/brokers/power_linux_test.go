package brokers_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const powerConfig = `
data = "disk/data"
admin.listen = "none"
brokers.b = { driver = "embedded" }
[queues.q]
broker = "b"
lease = "3s"
concurrency = 8
fair = "header:Tenant"
retry = { max_attempts = 20, base = "50ms", max_stalls = 1000 }
[queues.simple]
broker = "b"
lease = "3s"
concurrency = 8
retry = { max_attempts = 20, base = "50ms", max_stalls = 1000 }
[handlers.parent]
send = ["q"]
[handlers.value]
kv = { max_keys = 100000 }
[handlers.durable]
durable = true
[schedules.tick]
every = "1s"
queue = "q"
job = "plain"
payload = "tick"
`

// loopDisk is ext4 on a loop device.
type loopDisk struct {
	t          *testing.T
	image, dir string
}

func newLoopDisk(t *testing.T, dir string) *loopDisk {
	d := &loopDisk{t: t, image: dir + ".img", dir: dir}
	d.run("truncate", "-s", "2G", d.image)
	d.run("mkfs.ext4", "-q", d.image)
	checktest.OK(t, "making the mount point", os.Mkdir(dir, 0o700))
	d.run("mount", "-o", "loop", d.image, dir)
	t.Cleanup(func() { d.run("umount", "-l", dir) })
	return d
}

func (d *loopDisk) run(program string, args ...string) {
	d.t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		d.t.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// cut drops the data that has not reached the disk, and kills the host. The journal is written first, so files lose their content
// but keep their new names.
func (d *loopDisk) cut(host *sitetest.Process) {
	const shutDown, withJournal = 0x8004587d, 1 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_LOGFLUSH
	f := checktest.Must(os.Open(d.dir))(d.t)
	const loopMajor = 7
	var disk unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &disk); err != nil || unix.Major(disk.Dev) != loopMajor {
		d.t.Fatalf("%s is not on a loop device, so the cut would hit this machine's own disk: %v", d.dir, err)
	}
	host.Signal(syscall.SIGSTOP)
	checktest.OK(d.t, "shutting the disk down", errors.Join(unix.IoctlSetPointerInt(int(f.Fd()), shutDown, withJournal), f.Close()))
	host.Kill()
	// A process that compiles a module may outlive its host for a moment.
	hosttest.Eventually(d.t, sitetest.Patience, "the disk to be free", func() bool { return unix.Unmount(d.dir, 0) == nil })
	d.run("mount", "-o", "loop", d.image, d.dir)
}

// powerLoad sends work, and knows what the host has confirmed and what the handlers have done. Both are by JOB/ID.
type powerLoad struct {
	mu                sync.Mutex
	last              int
	confirmed         map[string]bool
	done              map[string]int
	signals           map[string]bool // of the durable messages that wait: true when the signal is confirmed
	schedules, erased []string
}

func (l *powerLoad) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	job, id, _ := strings.Cut(r.URL.Path[1:], "/")
	l.done[job+"/"+id]++
	if _, known := l.signals[id]; !known && job == "charged" {
		l.signals[id] = false
		l.done["charges before/"+id] = l.done["charge/"+id]
	}
}

func (l *powerLoad) newID() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	return fmt.Sprint("m", l.last)
}

func (l *powerLoad) note(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

// send sends one batch. New customers come all the time, and some messages are large, so that the server compacts blocks.
func (l *powerLoad) send(ctx context.Context, c *admin.Client, jobs []string) {
	ms := make([]drivers.Message, 1+rand.N(8))
	for i := range ms {
		id := l.newID()
		ms[i] = drivers.Message{ID: id, Job: jobs[rand.N(len(jobs))], Payload: []byte(id), Headers: drivers.Header{
			"Tenant": {id[:max(1, len(id)-2)]}, "Padding": {strings.Repeat("x", 1+rand.N(30_000))},
			abi.HeaderPriority: {[]string{"high", "normal", "low"}[rand.N(3)]}}}
	}
	queue := "q"
	if rand.N(3) == 0 { // without priorities, the consumer has no filter, and the server treats it differently
		queue = "simple"
		for i := range ms {
			ms[i].Job = []string{"plain", "retry", "value"}[rand.N(3)]
			delete(ms[i].Headers, abi.HeaderPriority)
		}
	}
	sent, err := c.Send(ctx, queue, ms)
	for i, s := range sent {
		if err == nil && s.Err == nil {
			l.note(func() { l.confirmed[ms[i].Job+"/"+ms[i].ID] = true })
		}
	}
}

// signal sends each signal until it is confirmed, and never again.
func (l *powerLoad) signal(ctx context.Context, c *admin.Client) {
	var signals map[string]bool
	l.note(func() { signals = maps.Clone(l.signals) })
	for id, confirmed := range signals {
		if confirmed {
			continue
		}
		if _, err := c.Signal(ctx, "q", id, nil); err == nil {
			l.note(func() { l.signals[id] = true })
		}
	}
}

// schedule stores a schedule, and removes every second one again.
func (l *powerLoad) schedule(ctx context.Context, c *admin.Client) {
	name := l.newID()
	body := map[string]string{"cron": "0 0 29 2 *", "queue": "q", "job": "plain"}
	switch {
	case c.StoredSchedules().Call(ctx, http.MethodPut, name, "", body, new(any)) != nil:
	case rand.N(2) == 0:
		l.note(func() { l.schedules = append(l.schedules, name) })
	case c.StoredSchedules().Call(ctx, http.MethodDelete, name, "", nil, new(any)) == nil:
		l.note(func() { l.erased = append(l.erased, name) })
	}
}

// run works on a host until stop is called.
func (l *powerLoad) run(t *testing.T, c *admin.Client, jobs []string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var working sync.WaitGroup
	send := func(ctx context.Context, c *admin.Client) { l.send(ctx, c, jobs) }
	for _, act := range []func(context.Context, *admin.Client){send, send, l.signal, l.schedule} {
		working.Go(func() {
			for pace := time.Tick(80 * time.Millisecond); ctx.Err() == nil; <-pace {
				act(ctx, c)
			}
		})
	}
	return func() {
		cancel()
		working.Wait()
	}
}

// TestPowerCuts cuts the power for real. Nothing that was confirmed may be lost, and what is sent afterwards must run.
func TestPowerCuts(t *testing.T) {
	if !sitetest.Soak() {
		t.Skip("make soak-power runs this")
	}
	l := &powerLoad{confirmed: map[string]bool{}, done: map[string]int{}, signals: map[string]bool{}}
	server := httptest.NewServer(l)
	defer server.Close()
	jobs := []string{"plain", "retry", "dead", "parent", "value", "durable"}
	config := powerConfig
	for _, job := range append(jobs, "child") {
		table := "[handlers." + job + "]\n"
		if !strings.Contains(config, table) {
			config += table
		}
		config = strings.Replace(config, table, table+sitetest.Allowing(server), 1)
	}
	s := sitetest.New(t, config)
	disk := newLoopDisk(t, filepath.Join(s.Dir, "disk"))
	s.Restless("the schedule goes on")
	s.ExpectError("input/output error") // between the cut and the end of the host
	s.Write("handler.js", strings.Replace(string(sitetest.Testdata(t, "powercut.js")), "http://server.invalid", server.URL, 1))
	s.BuildFor("handler.js", append(jobs, "child")...)
	hosttest.ShareCache(t, filepath.Join(disk.dir, "data"))
	disk.run("sync", "-f", disk.dir)
	dial := func() *admin.Client {
		return checktest.Must(admin.DialSocket(t.Context(), filepath.Join(disk.dir, "data", "guesthand.sock")))(t)
	}

	for range 50 {
		host := s.Start()
		stop := l.run(t, dial(), jobs)
		time.Sleep(rand.N(4 * time.Second)) // the cut comes at any moment
		disk.cut(host)
		stop()
	}
	s.Start()
	c := dial()
	ticks := 0
	l.note(func() { ticks = l.done["plain/tick"] })
	for range 20 {
		l.send(t.Context(), c, jobs)
	}
	var missing []string
	for end := time.Now().Add(10 * sitetest.Patience); time.Now().Before(end); time.Sleep(time.Second) {
		l.signal(t.Context(), c)
		if missing = l.missing(s, ticks); len(missing) == 0 {
			break
		}
	}
	if len(missing) > 0 {
		t.Errorf("%d confirmed messages have not done their work, such as %q", len(missing), missing[:min(20, len(missing))])
	}
	l.checkStored(t, c)
	t.Logf("%d messages, %d signals and %d schedules were confirmed", len(l.confirmed), len(l.signals), len(l.schedules)+len(l.erased))
}

// missing returns the confirmed messages that have not done their work yet.
func (l *powerLoad) missing(s *sitetest.Site, ticks int) (missing []string) {
	letters := s.Dead("q")
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, letter := range letters {
		if letter.Job == "dead" {
			l.done["dead/"+letter.ID] = 1
		} else if key := "dead/" + letter.ID; l.done[key] == 0 {
			l.done[key] = 1
			s.T.Errorf("%s of job %s has died: %s", letter.ID, letter.Job, letter.Reason)
		}
	}
	for key := range l.confirmed {
		if l.done[key] == 0 {
			missing = append(missing, key)
		}
	}
	if l.done["plain/tick"] <= ticks {
		missing = append(missing, "the schedule's next message")
	}
	return missing
}

// checkStored checks the schedules, the values and the journals, and that the host has found no loss.
func (l *powerLoad) checkStored(t *testing.T, c *admin.Client) {
	var schedules []string
	for _, one := range checktest.Must(c.Schedules(t.Context()))(t) {
		schedules = append(schedules, one.Schedule)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range slices.Concat(l.schedules, l.erased) {
		if there := slices.Contains(schedules, name); there == slices.Contains(l.erased, name) {
			t.Errorf("schedule %s exists: %t, want the opposite", name, there)
		}
	}
	for key := range l.done {
		switch job, id, _ := strings.Cut(key, "/"); job {
		case "value":
			get := func(key string) error {
				return c.StoredSchedules().Do(t.Context(), http.MethodGet, "/v1/handlers/value/value?key="+key, nil, new(any))
			}
			if kept, deleted := get(id), get("gone-"+id); kept != nil || deleted == nil {
				t.Errorf("reading the values of %s: %v and %v, want only the first to exist", id, kept, deleted)
			}
		case "charges before": // the journal had the charge before the handler went on
			if l.done["charge/"+id] != l.done[key] {
				t.Errorf("%s has charged again after its journal had the charge", id)
			}
		}
	}
	for _, p := range checktest.Must(c.Problems(t.Context()))(t) {
		if p.Kind == problems.Damaged || p.Kind == problems.Restored || p.Kind == problems.LostJournal {
			t.Errorf("status has the problem %s: %s", p.Kind, p.Text)
		}
	}
}
