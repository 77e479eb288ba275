package brokers_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
)

// clusterVariable sets the duration of the soaks on clusters, for example 30m. make soak-cluster sets it.
const clusterVariable = "GUESTHAND_CLUSTER_SOAK_FOR"

const clusterAttempts = 4

const clusterConfig = `
drain = "5s"
[brokers.c]
%s
[queues.q]
broker = "c"
concurrency = 8
lease = "10s"
retry = { max_attempts = %d, base = "200ms", max = "2s" }
[handlers.witness]
config = { url = %[3]q }
http = { allow = [%[3]q], allow_private = ["127.0.0.1"] }
[admin]
listen = "none"
`

// clusterSoak is three hosts on a replicated broker. Nodes, hosts and the network fail at random.
type clusterSoak struct {
	t     *testing.T
	span  time.Duration // of the faults
	wasm  []byte
	hosts []*clusterHost
	queue drivers.Queue    // sends, counts and reads dead letters
	await func(testing.TB) // waits until all nodes of the broker are well
	*witness
	stop chan struct{} // closed when the faults and the sending end
}

// TestClusterSoak lets everything on a NATS cluster fail that can fail, under load. No message may be lost, each must
// end as it should, and every host must work again by itself.
//
//	make soak-cluster T=30m
func TestClusterSoak(t *testing.T) {
	s := newClusterSoak(t)
	c := natstest.StartCluster(t, 3)
	defer keepStores(t, c)
	var urls []string
	for _, n := range c.Nodes {
		urls = append(urls, n.Through(t))
	}
	s.await = c.Await
	s.startHosts(fmt.Sprintf("driver = \"nats\"\nurl = %q", strings.Join(urls, ",")))
	s.soak(s.nodeFaults(c), s.hostFaults())
}

// soakSpan returns how long the faults go on, or skips the test.
func soakSpan(t *testing.T) time.Duration {
	text := os.Getenv(clusterVariable)
	if text == "" {
		t.Skip(clusterVariable + " is not set: make soak-cluster and make soak-failover run this")
	}
	span, err := time.ParseDuration(text)
	if err != nil {
		t.Fatalf("%s: %v", clusterVariable, err)
	}
	return span
}

func newClusterSoak(t *testing.T) *clusterSoak {
	return &clusterSoak{t: t, span: soakSpan(t), wasm: sitetest.BuildGuest(t, "witness"), await: func(testing.TB) {},
		witness: newWitness(t), stop: make(chan struct{})}
}

// soak sends messages and causes faults, one from each list at a time. When everything is well again, it sends some
// more, for which no fault is an excuse. Then it judges all of them.
func (s *clusterSoak) soak(faults ...[]clusterFault) {
	defer s.explain()
	seed := uint64(time.Now().UnixNano())
	s.t.Logf("seed %d", seed)
	var work sync.WaitGroup
	for i := range uint64(4) {
		work.Go(func() { s.load(rand.New(rand.NewPCG(seed, i)), fmt.Sprint("m", i)) })
	}
	for i, fs := range faults {
		work.Go(func() { s.fail(rand.New(rand.NewPCG(seed, uint64(10+i))), fs) })
	}
	for end := time.Now().Add(s.span); time.Now().Before(end) && !s.t.Failed(); {
		time.Sleep(time.Second)
	}
	close(s.stop)
	work.Wait()
	if s.t.Failed() {
		return
	}
	s.await(s.t)
	for _, h := range s.hosts {
		hosttest.Eventually(s.t, sitetest.Patience, h.Dir+" to be ready", h.ready)
	}
	s.awaitEmpty()
	for i, payload := range slices.Repeat(clusterPayloads, 10) {
		s.send(fmt.Sprint(calmPrefix, i), payload)
	}
	s.awaitEmpty()
	s.judge(s.letters())
}

// awaitEmpty waits until the queue stays empty for a moment. RabbitMQ does not count what other hosts are running.
func (s *clusterSoak) awaitEmpty() {
	busy := time.Now()
	hosttest.Eventually(s.t, 5*time.Minute, "everything to be done", func() bool {
		time.Sleep(300 * time.Millisecond)
		if c, err := s.queue.Counts(s.t.Context()); err != nil || c.Depth > 0 {
			busy = time.Now()
		}
		return time.Since(busy) > 2*time.Second && (s.allEnded() || time.Since(busy) > sitetest.Patience)
	})
}

// awaitWork sends a message, and logs how long it takes until a host has run it.
func (s *clusterSoak) awaitWork() {
	began := time.Now()
	id := fmt.Sprint("probe-", began.UnixNano())
	s.send(id, "ok")
	accepted := time.Since(began)
	hosttest.Eventually(s.t, 3*sitetest.Patience, "work to continue", func() bool { return s.hasEnded(id) })
	s.t.Logf("a new message was accepted after %.1f s and done after %.1f s", accepted.Seconds(), time.Since(began).Seconds())
}

func (s *clusterSoak) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// addHost prepares a host with these settings of its broker.
func (s *clusterSoak) addHost(broker string) *clusterHost {
	h := &clusterHost{Site: sitetest.New(s.t, fmt.Sprintf(clusterConfig, broker, clusterAttempts, s.URL))}
	h.ExpectOutage()
	h.Restless("a failover may repeat or lose a settlement", resttest.Unfinished, resttest.Trees)
	h.ExpectError("the broker has lost data") // a failover may lose the last writes
	hosttest.Install(s.t, filepath.Join(h.Dir, "plugins"), "witness", s.wasm)
	s.hosts = append(s.hosts, h)
	return h
}

// startHosts starts three hosts on a broker that is running.
func (s *clusterSoak) startHosts(broker string) {
	for range 3 {
		s.addHost(broker).run()
	}
	s.openQueue()
}

// openQueue opens the hosts' queue for the test itself.
func (s *clusterSoak) openQueue() {
	c, err := config.Load(filepath.Join(s.hosts[0].Dir, "config.toml"), cli.StandardKinds)
	if err != nil {
		s.t.Fatal(err)
	}
	brokers := host.NewBrokers(c, drivers.OpenOptions{Worker: "soak", Logger: slog.New(slog.DiscardHandler), Visit: true},
		drivers.QueueOptions{SendOnly: true})
	s.t.Cleanup(func() {
		if err := brokers.Close(context.WithoutCancel(s.t.Context())); err != nil {
			s.t.Error(err)
		}
	})
	if s.queue, err = brokers.Queue(s.t.Context(), "q"); err != nil {
		s.t.Fatal(err)
	}
	s.twins = !s.queue.Info().Caps.Keys
}

var clusterPayloads = []string{"ok", "ok", "ok", "ok", "ok", "ok", "later", "fail 1", "fail 3", "delay 2", "always",
	"permanent"}

// load sends messages until the faults end.
func (s *clusterSoak) load(r *rand.Rand, prefix string) {
	for n := 0; !s.stopped(); n++ {
		s.send(fmt.Sprint(prefix, "-", n), clusterPayloads[r.IntN(len(clusterPayloads))])
		time.Sleep(time.Duration(r.ExpFloat64() * float64(200*time.Millisecond)))
	}
}

// send repeats a message until it was accepted. If the broker knows keys, the key prevents a second one.
func (s *clusterSoak) send(id, payload string) {
	m := drivers.Message{ID: id, Job: "witness", Payload: []byte(payload)}
	if !s.twins {
		m.Key = id
	}
	if payload == "later" {
		m.NotBefore = time.Now().Add(8 * time.Second)
	}
	// NATS recognizes a key for two minutes.
	for began := time.Now(); time.Since(began) < 100*time.Second; time.Sleep(200 * time.Millisecond) {
		if s.queue.Send(s.t.Context(), []drivers.Message{m})[0].Err == nil {
			s.accept(m)
			return
		}
	}
}

func (s *clusterSoak) stopped() bool {
	select {
	case <-s.stop:
		return true
	default:
		return false
	}
}

// clusterFault breaks something, and repairs it again before it returns.
type clusterFault struct {
	name string
	do   func(r *rand.Rand)
}

// fail causes one fault after the other, in random order.
func (s *clusterSoak) fail(r *rand.Rand, faults []clusterFault) {
	for {
		r.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		for _, f := range faults {
			time.Sleep(time.Duration(2+r.IntN(6)) * time.Second)
			if s.stopped() {
				return
			}
			end := s.fault(f.name)
			f.do(r)
			end()
		}
	}
}

func (s *clusterSoak) nodeFaults(c *natstest.Cluster) []clusterFault {
	nodes := c.Nodes
	leader := func() *natstest.Node { return c.Leader(s.t, "guesthand_q", "guesthand") }
	away := func(r *rand.Rand) { time.Sleep(time.Duration(r.IntN(12)) * time.Second) }
	restart := func(r *rand.Rand, all ...*natstest.Node) {
		for _, n := range all {
			n.Kill()
		}
		away(r)
		for _, n := range all {
			n.Restart()
		}
		c.Await(s.t)
	}
	freeze := func(n *natstest.Node) {
		n.Pause()
		time.Sleep(15 * time.Second)
		n.Resume()
		c.Await(s.t)
	}
	return []clusterFault{
		{"a node is killed", func(r *rand.Rand) { restart(r, nodes[r.IntN(3)]) }},
		{"the leader is killed", func(r *rand.Rand) { restart(r, leader()) }},
		{"a follower is killed, then the leader", func(r *rand.Rand) { // while messages are delayed
			follower := nodes[(slices.Index(nodes, leader())+1+r.IntN(2))%3]
			follower.Kill()
			follower.Restart()
			c.Await(s.t)
			time.Sleep(time.Duration(r.IntN(5)) * time.Second)
			restart(r, leader())
		}},
		{"two nodes are killed", func(r *rand.Rand) { i := r.IntN(3); restart(r, nodes[i], nodes[(i+1)%3]) }},
		{"all nodes are killed", func(r *rand.Rand) { restart(r, nodes...) }},
		{"a node freezes", func(r *rand.Rand) { freeze(nodes[r.IntN(3)]) }},
		{"the leader freezes", func(*rand.Rand) { freeze(leader()) }},
		{"the leader is cut off from the nodes", func(*rand.Rand) {
			n := leader()
			n.Isolate()
			time.Sleep(15 * time.Second)
			n.Rejoin()
			c.Await(s.t)
		}},
		{"a node is cut off from all", func(r *rand.Rand) {
			n := nodes[r.IntN(3)]
			n.CutOff()
			time.Sleep(15 * time.Second)
			n.Rejoin()
			c.Await(s.t)
		}},
		{"the nodes restart in turn", func(*rand.Rand) {
			for _, n := range nodes {
				n.Restart()
				c.Await(s.t)
			}
		}},
		{"the leaders step down", func(r *rand.Rand) {
			if err := nodes[r.IntN(3)].StepDown("guesthand_q", "guesthand"); err != nil {
				s.t.Error(err)
			}
		}},
	}
}

func (s *clusterSoak) hostFaults() []clusterFault {
	any := func(r *rand.Rand) *clusterHost { return s.hosts[r.IntN(3)] }
	return []clusterFault{
		{"a host is killed", func(r *rand.Rand) { h := any(r); h.end(syscall.SIGKILL); h.run() }},
		{"all hosts are killed", func(*rand.Rand) {
			for _, h := range s.hosts {
				h.end(syscall.SIGKILL)
			}
			s.runAll()
		}},
		{"a host freezes", func(r *rand.Rand) {
			h := any(r)
			h.p.Signal(syscall.SIGSTOP)
			time.Sleep(15 * time.Second)
			h.p.Signal(syscall.SIGCONT)
		}},
		{"the hosts restart in turn", func(*rand.Rand) {
			for _, h := range s.hosts {
				h.end(syscall.SIGTERM)
				h.run()
			}
		}},
		{"none of the hosts", func(*rand.Rand) { time.Sleep(20 * time.Second) }},
	}
}

// clusterHost is a host with its own directory. Only one goroutine at a time uses it.
type clusterHost struct {
	*sitetest.Site
	p       *sitetest.Process
	through []string // a command that runs the host, or nil
}

// runAll starts the hosts at the same time. If they are the brokers too, none of them is ready alone.
func (s *clusterSoak) runAll() {
	var starting sync.WaitGroup
	for _, h := range s.hosts {
		starting.Go(h.run)
	}
	starting.Wait()
}

// run starts the host. If that fails because the cluster is away, run tries again, as a service manager does.
func (h *clusterHost) run() {
	launch := func() {
		c := h.Command("run")
		args := slices.Concat(h.through, c.Args)
		outer := exec.Command(args[0], args[1:]...)
		outer.Dir, outer.Env = c.Dir, c.Env
		h.p = h.Launch(outer)
	}
	launch()
	hosttest.Eventually(h.T, 3*sitetest.Patience, "a host to start", func() bool {
		select {
		case <-h.p.Done:
			if code := h.p.Cmd.ProcessState.ExitCode(); code != sitetest.ExitUnreachable {
				h.T.Errorf("the host ended with status %d:\n%s", code, h.p.Tail())
			}
			launch()
		default:
		}
		return h.p.Count(`"msg":"ready"`) > 0
	})
}

// end ends the host. It must still run.
func (h *clusterHost) end(sig syscall.Signal) {
	select {
	case <-h.p.Done:
		h.T.Errorf("the host ended by itself:\n%s", h.p.Tail())
	default:
		h.p.Signal(sig)
		<-h.p.Done
	}
}

func (h *clusterHost) ready() bool {
	text, err := h.Get("/readyz")
	return err == nil && strings.Contains(text, `"status":"ready"`)
}

// letters returns all dead letters by message.
func (s *clusterSoak) letters() map[string][]drivers.DeadLetter {
	all, after := map[string][]drivers.DeadLetter{}, ""
	for {
		page, err := s.queue.(drivers.DeadLetters).ListDead(s.t.Context(), after, 500)
		if err != nil {
			s.t.Fatal(err)
		}
		if len(page) == 0 {
			return all
		}
		for _, d := range page {
			all[d.ID], after = append(all[d.ID], d), d.Entry
		}
	}
}

// keepStores copies what the nodes have stored if the test has failed, so that a lost message can be explained.
func keepStores(t *testing.T, c *natstest.Cluster) {
	if !t.Failed() {
		return
	}
	dir, err := os.MkdirTemp("", "guesthand-cluster-")
	for _, n := range c.Nodes {
		n.Stop()
		err = cmp.Or(err, os.CopyFS(filepath.Join(dir, n.Name), os.DirFS(n.Dir)))
	}
	t.Logf("the nodes' stores are in %s, %v", dir, err)
}

// explain logs what happened if the test has failed.
func (s *clusterSoak) explain() {
	if !s.t.Failed() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.runs {
		if s.wrong[r.id] {
			s.t.Log(r)
		}
	}
	for _, f := range s.faults {
		s.t.Log(f)
	}
	for _, h := range s.hosts {
		s.t.Logf("the end of the log of %s:\n%s", h.Dir, h.p.Tail())
	}
}
