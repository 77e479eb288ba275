package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/host/hosttest"
)

const trioConfig = `
drain = "300ms"
[brokers.b]
%s
[queues.q]
broker = "b"
concurrency = 8
lease = "10s"
retry = { max_attempts = 3, base = "10ms" }
[queues.done]
broker = "b"
handler = "nobody"
retry = {}
[handlers.work]
send = ["done"]
[admin]
listen = "none"
`

// trioBroker returns the settings of the broker of host i.
func trioBroker(peers []string, i int) string {
	return fmt.Sprintf("driver = \"embedded\"\ndir = \"data/broker\"\npeers = [\"%s\"]\nself = %q\nsecret = \"file:cluster.key\"",
		strings.Join(peers, `", "`), peers[i])
}

const trioSecret = "0123456789abcdef0123456789abcdef"

// trio is three hosts that are one broker.
type trio struct {
	t     testing.TB
	peers []string
	sites []*site
	hosts []*process
}

// trioPeers returns three loopback addresses, one for each host.
func trioPeers(t testing.TB) []string {
	t.Helper()
	network := fmt.Sprintf("127.%d.%d", 1+rand.N(250), rand.N(250))
	peers := make([]string, 3)
	for i := range peers {
		peers[i] = fmt.Sprintf("%s.%d:6222", network, i+1)
		l, err := net.Listen("tcp", peers[i])
		if err != nil {
			t.Skipf("the hosts need loopback addresses of their own: %v", err)
		}
		l.Close()
	}
	return peers
}

func newTrio(t testing.TB) *trio {
	t.Helper()
	c := &trio{t: t, peers: trioPeers(t), hosts: make([]*process, 3)}
	for i := range c.peers {
		s := newSite(t, c.config(i))
		s.write("cluster.key", trioSecret+"\n")
		s.effects("work")
		c.sites = append(c.sites, s)
	}
	return c
}

func (c *trio) config(i int) string {
	return fmt.Sprintf(trioConfig, trioBroker(c.peers, i))
}

// start starts the hosts that are not running. None is ready before a majority is there.
func (c *trio) start() {
	c.t.Helper()
	var starting sync.WaitGroup
	for i, s := range c.sites {
		if c.hosts[i] == nil {
			starting.Go(func() { c.hosts[i] = s.start() })
		}
	}
	starting.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
}

func (c *trio) kill(i int) {
	c.hosts[i].kill()
	c.hosts[i] = nil
}

// leader returns the host that leads the queue q, and thereby confirms its messages.
func (c *trio) leader() int {
	c.t.Helper()
	out, talk, status := c.any().do("cluster", "status", "--json", "--wait", "1m")
	if status != 0 {
		c.t.Fatalf("the cluster is not complete:\n%s%s", out, talk)
	}
	for _, m := range lines[embeddeddriver.Member](c.t, out) {
		if slices.Contains(m.Leads, "guesthand_q") {
			return slices.Index(c.peers, m.Peer)
		}
	}
	c.t.Fatal("the queue has no leader")
	return 0
}

// any returns the site of a running host.
func (c *trio) any() *site {
	return c.sites[slices.IndexFunc(c.hosts, func(p *process) bool { return p != nil })]
}

// send sends n messages, whose runs each send their number to the queue done, and repeats what was not confirmed.
func (c *trio) send(from, n int) {
	c.t.Helper()
	ms := make([]drivers.Message, n)
	for i := range ms {
		ms[i] = drivers.Message{Job: "work", ID: strconv.Itoa(from + i),
			Payload: []byte(hosttest.Op('s', "done end", 0, strconv.Itoa(from+i)))}
	}
	for batch := range slices.Chunk(ms, 50) {
		hosttest.Eventually(c.t, patience, "the messages to be confirmed", func() bool {
			// A question to a dead leader stays without an answer, so do not wait long. A message may be sent twice.
			ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
			defer cancel()
			sent, err := c.any().client().Send(ctx, "q", batch)
			if err != nil {
				return false
			}
			var left []drivers.Message
			for i, s := range sent {
				if s.Err != nil {
					left = append(left, batch[i])
				}
			}
			batch = left
			return len(left) == 0
		})
	}
}

// ended counts the runs that ended, by their numbers. It first restarts the hosts without the queue done, and then
// reads that queue as a host that only uses the cluster.
func (c *trio) ended() map[string]int {
	c.t.Helper()
	for i, s := range c.sites {
		c.kill(i)
		before, after, _ := strings.Cut(c.config(i), "[queues.done]")
		_, after, _ = strings.Cut(after, "[admin]")
		s.write("config.toml", before+"[admin]"+after)
	}
	c.start()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	d, err := embeddeddriver.Open(ctx, embeddeddriver.Options{Peers: c.peers, Self: embeddeddriver.Guest, Secret: trioSecret})
	if err != nil {
		c.t.Fatal(err)
	}
	defer d.Close(context.WithoutCancel(ctx))
	return c.drain(ctx, d)
}

func (c *trio) drain(ctx context.Context, d drivers.Driver) map[string]int {
	c.t.Helper()
	q, err := d.OpenQueue(ctx, drivers.QueueOptions{Name: "done", Lease: 10 * time.Minute})
	if err != nil {
		c.t.Fatal(err)
	}
	counts, err := q.Counts(ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	ends := map[string]int{}
	for got := 0; got < counts.Depth; {
		ds, err := q.Receive(ctx, counts.Depth-got)
		if err != nil {
			c.t.Fatalf("%v after %d of %d", err, got, counts.Depth)
		}
		for _, m := range ds {
			ends[string(m.Payload)]++
		}
		got += len(ds)
	}
	return ends
}

// Three hosts are their own broker. Under load the leader is killed, then all of them, and then a disk is lost and
// replaced by one command. Every message that was accepted runs.
func TestTrio(t *testing.T) {
	t.Parallel()
	c := newTrio(t)
	c.start()
	const part = 200
	c.send(0, part)
	leader := c.leader()
	other := (leader + 1) % 3
	c.kill(leader)
	killed := time.Now()
	c.send(part, part)
	t.Logf("the others confirmed %d messages %s after the leader was killed", part, time.Since(killed).Round(time.Millisecond))
	c.start()

	c.send(2*part, part)
	c.kill(0)
	c.kill(1)
	hosttest.Eventually(t, patience, "the last host to say that it is alone", func() bool {
		text, err := c.sites[2].get("/readyz")
		return err == nil && strings.Contains(text, "the cluster cannot work")
	})
	c.kill(2)
	c.start()

	c.leader() // wait until all have everything
	c.kill(other)
	if err := os.RemoveAll(filepath.Join(c.sites[other].dir, "data", "broker")); err != nil {
		t.Fatal(err)
	}
	c.send(3*part, part)
	c.start()
	c.any().must("cluster", "replace", c.peers[other], c.peers[other])
	if ms := lines[embeddeddriver.Member](t, c.any().must("cluster", "status", "--json", "--wait", "1m")); len(ms) != 3 {
		t.Errorf("members after the replacement: %+v", ms)
	}
	hosttest.Eventually(t, 2*patience, "the queue to be empty", func() bool { return c.any().drained("q") })
	if dead := c.any().dead("q"); len(dead) != 0 {
		t.Errorf("%d dead letters, the first: %+v", len(dead), dead[0])
	}
	ends := c.ended()
	for i := range 4 * part {
		if ends[strconv.Itoa(i)] == 0 {
			t.Errorf("message %d was accepted and never ran", i)
		}
	}
}

// A secret that other users can read is refused.
func TestClusterKeyIsPrivate(t *testing.T) {
	t.Parallel()
	s := newSite(t, fmt.Sprintf(trioConfig, trioBroker([]string{"a.example:6222", "b.example:6222", "c.example:6222"}, 0)))
	s.write("cluster.key", trioSecret)
	if err := os.Chmod(filepath.Join(s.dir, "cluster.key"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, talk, status := s.do("run"); status != exitConfig || !strings.Contains(talk, "brokers.b.secret: can be read by other users") {
		t.Errorf("status %d: %s", status, talk)
	}
}
