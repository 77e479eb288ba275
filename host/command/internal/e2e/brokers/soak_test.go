package brokers_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/programtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// soakVariable sets the duration of TestSoak, for example 30m. make soak sets it.
const soakVariable = "GUESTHAND_SOAK_FOR"

const soakConfig = `
drain = "5s"
%s
[limits]
timeout = "2s"
[queues.q]
broker = "b"
concurrency = 8
lease = %q
retry = { max_attempts = 8, base = "50ms", max = "1s", max_stalls = 100000 }
[queues.done]
broker = "b"
handler = "nobody"
retry = {}
[handlers.effects]
send = ["done"]
[handlers.puppet]
timeout = "1m"
[admin]
listen = "none"
`

// soakSite is a host under load, on one broker.
type soakSite struct {
	*sitetest.Site
	name   string
	killed bool // with kill -9, now and then; other hosts must keep all leases
	rand   *rand.Rand
	p      *sitetest.Process
	jobs   []string // the conformance handlers, one for each language

	// mu guards what the progress line shows.
	mu                          sync.Mutex
	sent, depth, kills, dies    int
	proofs                      map[string]bool // ids of messages that must reach the queue done
	resident                    []int           // samples, KiB
	leaseLost, renewed, trouble float64
}

// TestSoak runs good and hostile handlers in all languages on several brokers for a long time. Hosts that are
// killed lose no message. The others keep all leases, settle everything once, and do not grow.
//
//	make soak T=30m
func TestSoak(t *testing.T) {
	span, err := time.ParseDuration(os.Getenv(soakVariable))
	if err != nil {
		t.Skip(soakVariable + " is not set: make soak runs this")
	}
	modules := soakModules(t)
	compileOnce(t, modules)
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	var board soakBoard
	stop := board.report(time.Minute)
	t.Cleanup(stop)
	for i, c := range []struct {
		name, broker, lease string
		killed              bool
	}{
		{"embedded, killed", "embedded", "6s", true},
		{"nats, killed", "nats", "6s", true},
		{"postgres, killed", "postgres", "6s", true},
		{"nats", "nats", "15s", false},
		{"redis", "redis", "15s", false},
		{"rabbitmq", "rabbitmq", "15s", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &soakSite{name: c.name, killed: c.killed, rand: rand.New(rand.NewPCG(seed, uint64(i))), proofs: map[string]bool{},
				Site: sitetest.New(t, fmt.Sprintf(soakConfig, sitetest.EveryBroker[c.broker].Start(t), c.lease))}
			for job, wasm := range modules {
				hosttest.Install(t, filepath.Join(s.Dir, "plugins"), job, wasm)
				if job != "hazard" && job != "puppet" && job != "effects" {
					s.jobs = append(s.jobs, job)
				}
			}
			slices.Sort(s.jobs)
			s.p = s.Start()
			t.Parallel() // only now: beside hostile handlers, a broker can take minutes to start
			board.add(s)
			s.soak(time.Now().Add(span))
			s.verdict(span)
		})
	}
}

// compileOnce fills the cache that the hosts share. If all hosts compiled the modules at the same time, they
// would need minutes to start.
func compileOnce(t *testing.T, modules map[string][]byte) {
	t.Helper()
	data := t.TempDir()
	hosttest.ShareCache(t, data)
	e, err := engine.New(engine.Options{CacheDir: filepath.Join(data, "cache"), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	for job, wasm := range modules {
		if _, err := e.Load(t.Context(), wasm, engine.Config{Job: job}); err != nil {
			t.Fatalf("%s: %v", job, err)
		}
	}
	if err := e.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// soakModules returns the modules by job: the conformance handler in every language, and test handlers that do
// what their payload says.
func soakModules(t *testing.T) map[string][]byte {
	t.Helper()
	const dir = "abi/guest/conformance"
	all := map[string][]byte{"puppet": hosttest.Puppet(t), "effects": hosttest.Effects(t),
		"hazard":     sitetest.TreeFile(t, "host/internal/sandbox/engine/testdata/hazard.wasm"),
		"javascript": guest.JavaScript("handler.js", sitetest.TreeFile(t, dir+"/javascript/handler.js"))}
	files, err := filepath.Glob(filepath.Join(hosttest.Root(), filepath.FromSlash(dir), "*.wasm"))
	if err != nil || len(files) == 0 {
		t.Fatal("no conformance handlers", err)
	}
	for _, f := range files {
		name := strings.TrimSuffix(filepath.Base(f), ".wasm")
		all[name] = sitetest.TreeFile(t, dir+"/"+name+".wasm")
	}
	for dialect, flags := range map[string][]string{"native": {programtest.Library}, "command": nil} {
		if all["go-"+dialect], err = programtest.Guest(filepath.Join(hosttest.Root(), dir, "go", dialect), flags...); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// soak sends messages until end, and then waits until all of them have ended.
func (s *soakSite) soak(end time.Time) {
	kill := s.nextKill()
	for time.Now().Before(end) {
		if depth := s.look(); depth < 60 {
			s.feed()
		}
		if s.killed && time.Now().After(kill) {
			s.p.Kill()
			s.p = s.Start()
			s.mu.Lock()
			s.kills++
			s.mu.Unlock()
			kill = s.nextKill()
		}
		time.Sleep(300 * time.Millisecond)
	}
	hosttest.Eventually(s.T, 10*time.Minute, "everything to be done", func() bool {
		time.Sleep(300 * time.Millisecond)
		return s.look() == 0
	})
}

func (s *soakSite) nextKill() time.Time {
	return time.Now().Add(20*time.Second + s.duration(40*time.Second))
}

func (s *soakSite) duration(maximum time.Duration) time.Duration {
	return time.Duration(s.rand.Int64N(int64(maximum)))
}

// look records the host's state and returns the number of unfinished messages.
func (s *soakSite) look() (depth int) {
	depth = s.Site.Depth("q")
	s.mu.Lock()
	defer s.mu.Unlock()
	s.depth = depth
	s.resident = append(s.resident, soakResident(s.p.Cmd.Process.Pid))
	return depth
}

// soakResident returns the resident memory of a process in KiB, or 0 if the system does not report it.
func soakResident(pid int) (kib int) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(status)) {
		if n, err := fmt.Sscanf(line, "VmRSS: %d kB", &kib); n == 1 && err == nil {
			return kib
		}
	}
	return 0
}

// feed sends a batch of messages: a third reports each run to the queue done, a third is harmless, and a third
// is hostile.
func (s *soakSite) feed() {
	var ms []drivers.Message
	for range 10 {
		id := uuid.NewString()
		s.proofs[id] = true
		ms = append(ms, drivers.Message{ID: id, Job: "effects", Payload: []byte(hosttest.Op('s', "done end", 0, id))})
	}
	for range 7 {
		ms = append(ms, drivers.Message{Job: s.job(), Payload: []byte("sum\nsome bytes to add up")})
	}
	ms = append(ms,
		drivers.Message{Job: "puppet", Payload: []byte("1;out of order|10 200|11 100|0")},
		drivers.Message{Job: "puppet", Payload: []byte(map[bool]string{true: "sleep 3000", false: "sleep 8000"}[s.killed])},
		drivers.Message{Job: "puppet", Payload: []byte("state")},
		drivers.Message{Job: "puppet", Payload: []byte("12;no such order")})
	ms = append(ms, s.hostile()...)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.SendAll("q", ms)
	s.sent += len(ms)
	s.dies++ // the message with the payload 12
}

func (s *soakSite) job() string { return s.jobs[s.rand.IntN(len(s.jobs))] }

// hostile returns messages that try to harm the host. They get two attempts. One of them runs until its
// timeout.
func (s *soakSite) hostile() (ms []drivers.Message) {
	add := func(job, payload string) {
		ms = append(ms, drivers.Message{Job: job, Payload: []byte(payload), Headers: drivers.Header{abi.HeaderMaxAttempts: {"2"}}})
	}
	for range 4 {
		add(s.job(), []string{"panic", "bounds", "trap", "grow", "big 2000000", "log"}[s.rand.IntN(6)])
	}
	for range 4 {
		add("hazard", string("uodnrgGXTEkhbv"[s.rand.IntN(14)]))
	}
	if s.rand.IntN(2) == 0 {
		add(s.job(), "loop")
	} else {
		add("hazard", string("lfcLsSpPmqi"[s.rand.IntN(11)]))
	}
	add("puppet", "trap|0")
	return ms
}

// verdict checks the results and reports errors.
func (s *soakSite) verdict(span time.Duration) {
	s.measure()
	dead := s.Queue("q").Dead
	s.p.Stop()
	done := s.proven()
	lost, repeats := 0, 0
	for id := range s.proofs {
		if done[id] == 0 {
			lost++
		}
		repeats += max(0, done[id]-1)
	}
	early, late := s.growth()
	s.T.Logf("%s: %d messages, %d proven, %d of them repeated, %d dead letters, %d kills, %d MiB early and %d MiB late, %.0f renewals, %.0f leases lost, %.0f other troubles",
		s.name, s.sent, len(s.proofs), repeats, dead, s.kills, early>>10, late>>10, s.renewed, s.leaseLost, s.trouble)
	if lost > 0 {
		s.T.Errorf("%d of %d messages were lost", lost, len(s.proofs))
	}
	if dead < s.dies {
		s.T.Errorf("%d dead letters, at least %d messages had to die", dead, s.dies)
	}
	if s.killed {
		return
	}
	if repeats > 0 {
		s.T.Errorf("%d messages ran twice, although no host was killed", repeats)
	}
	if s.leaseLost > 0 || s.trouble > 0 || span >= time.Minute && s.renewed == 0 {
		s.T.Errorf("%.0f leases lost, %.0f renewals and settlements not confirmed, %.0f renewals; the log says\n%s", s.leaseLost, s.trouble, s.renewed,
			strings.Join(s.p.Find(20, `"lease lost"`, "onnection", "renew", "settle"), "\n"))
	}
	// Instances for reuse and pages of the ledger may cause this much growth. In a short run, the hostile handlers
	// alone move the figure by more.
	if maximum := early + early/8 + 32<<10; late > maximum && span >= 10*time.Minute {
		s.T.Errorf("the host grew from %d to %d MiB", early>>10, late>>10)
	}
}

// measure reads the host's metrics.
func (s *soakSite) measure() {
	s.T.Helper()
	text, err := s.Get("/metrics")
	if err != nil {
		s.T.Fatal(err)
	}
	s.leaseLost, s.renewed = sumOf(text, "guesthand_lease_lost_total"), sumOf(text, "guesthand_renewals_total")
	s.trouble = sumOf(text, "guesthand_renewal_errors_total") + sumOf(text, "guesthand_settle_errors_total")
	// Each message must have ended exactly once, as a success or a dead letter.
	ended := sumOf(text, "guesthand_runs_total", `outcome="success"`) + sumOf(text, "guesthand_dead_letters_total")
	if !s.killed && int(ended) != s.sent {
		s.T.Errorf("%.0f messages ended, %d were sent", ended, s.sent)
	}
}

// sumOf returns the sum of a metric over all samples that have these labels.
func sumOf(metrics, name string, labels ...string) (sum float64) {
	for line := range strings.Lines(metrics) {
		if !strings.HasPrefix(line, name+"{") || slices.ContainsFunc(labels, func(l string) bool { return !strings.Contains(line, l) }) {
			continue
		}
		var v float64
		if _, err := fmt.Sscan(line[strings.LastIndexByte(line, ' ')+1:], &v); err == nil {
			sum += v
		}
	}
	return sum
}

// growth returns the median memory in the second and in the last quarter of the run, in KiB.
func (s *soakSite) growth() (early, late int) {
	middle := func(from, to int) int {
		part := slices.Sorted(slices.Values(s.resident[from:to]))
		if len(part) == 0 {
			return 0
		}
		return part[len(part)/2]
	}
	n := len(s.resident)
	return middle(n/4, n/2), middle(n-n/4, n)
}

// proven empties the queue done and counts its messages by payload. No host may be running.
func (s *soakSite) proven() map[string]int {
	s.T.Helper()
	c, err := config.Load(filepath.Join(s.Dir, "config.toml"), cli.StandardKinds)
	if err != nil {
		s.T.Fatal(err)
	}
	ctx := s.T.Context()
	brokers := host.NewBrokers(c, drivers.OpenOptions{Worker: "soak", Logger: slog.New(slog.DiscardHandler), LockWait: sitetest.Patience}, drivers.QueueOptions{})
	defer brokers.Close(context.WithoutCancel(ctx))
	q, err := brokers.Queue(ctx, "done")
	if err != nil {
		s.T.Fatal(err)
	}
	found := map[string]int{}
	for {
		waiting, cancel := context.WithTimeout(ctx, 10*time.Second)
		ds, err := q.Receive(waiting, 100)
		cancel()
		if len(ds) == 0 {
			if !errors.Is(err, context.DeadlineExceeded) {
				s.T.Errorf("receive from the queue done: %v", err)
			}
			return found
		}
		ss := make([]drivers.Settlement, len(ds))
		for i, d := range ds {
			found[string(d.Payload)]++
			ss[i] = drivers.Settlement{Delivery: d, Verdict: drivers.Ack}
		}
		if err := errors.Join(q.Settle(ctx, ss)...); err != nil {
			s.T.Errorf("settle the queue done: %v", err)
		}
	}
}

// soakBoard prints the progress of all sites once a minute.
type soakBoard struct {
	mu    sync.Mutex
	sites map[string]*soakSite
}

func (b *soakBoard) add(s *soakSite) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.sites == nil {
		b.sites = map[string]*soakSite{}
	}
	b.sites[s.name] = s
}

func (b *soakBoard) report(every time.Duration) (stop func()) {
	done := make(chan struct{})
	var printing sync.WaitGroup
	began := time.Now()
	printing.Go(func() { sayStandstills(done) })
	printing.Go(func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
				fmt.Fprintf(os.Stderr, "soak: %s: %s\n", time.Since(began).Round(time.Second), b.line())
			}
		}
	})
	return func() {
		close(done)
		printing.Wait()
	}
}

// sayStandstills reports when the machine was suspended for a while. Hosts then lose leases, which is not their
// fault.
func sayStandstills(done <-chan struct{}) {
	const look = 200 * time.Millisecond
	tick := time.NewTicker(look)
	defer tick.Stop()
	for last := time.Now(); ; {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		now := time.Now()
		if gap := max(now.Sub(last), now.Round(0).Sub(last.Round(0))); gap > 5*look {
			fmt.Fprintf(os.Stderr, "soak: the machine stood still for %s until %s\n", gap, now.Format(time.RFC3339))
		}
		last = now
	}
}

func (b *soakBoard) line() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(b.sites)) {
		parts = append(parts, b.sites[name].line())
	}
	return strings.Join(parts, "; ")
}

func (s *soakSite) line() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	resident := 0
	if n := len(s.resident); n > 0 {
		resident = s.resident[n-1] >> 10
	}
	return fmt.Sprintf("%s: %d sent, %d to do, %d kills, %d MiB", s.name, s.sent, s.depth, s.kills, resident)
}
