package sitetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
)

const TrioConfig = `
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

// TrioBroker returns the settings of the broker of host i.
func TrioBroker(peers []string, i int) string {
	return fmt.Sprintf("driver = \"embedded\"\ndir = \"data/broker\"\npeers = [\"%s\"]\nself = %q\nsecret = \"file:cluster.key\"",
		strings.Join(peers, `", "`), peers[i])
}

const TrioSecret = "0123456789abcdef0123456789abcdef"

// trio is three hosts that are one broker.
type trio struct {
	t     testing.TB
	Peers []string
	Sites []*Site
	Hosts []*Process
}

// TrioPeers returns three loopback addresses, one for each host.
func TrioPeers(t testing.TB) []string {
	t.Helper()
	// While a cluster forms or elects a leader, its servers log errors and its hosts lack their broker.
	resttest.Of(t).ExpectOutage()
	resttest.Of(t).ExpectError(`"component":"nats-server"`)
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

func NewTrio(t testing.TB) *trio {
	t.Helper()
	c := &trio{t: t, Peers: TrioPeers(t), Hosts: make([]*Process, 3)}
	resttest.Of(t).Restless("no handler takes the messages of the queue done")
	for i := range c.Peers {
		s := New(t, c.Config(i))
		s.Write("cluster.key", TrioSecret+"\n")
		s.Effects("work")
		c.Sites = append(c.Sites, s)
	}
	return c
}

func (c *trio) Config(i int) string {
	return fmt.Sprintf(TrioConfig, TrioBroker(c.Peers, i))
}

// Start starts the hosts that are not running. None is ready before a majority is there.
func (c *trio) Start() {
	c.t.Helper()
	var starting sync.WaitGroup
	for i, s := range c.Sites {
		if c.Hosts[i] == nil {
			starting.Go(func() { c.Hosts[i] = s.Start() })
		}
	}
	starting.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
}

func (c *trio) Kill(i int) {
	c.Hosts[i].Kill()
	c.Hosts[i] = nil
}

// Leader returns the host that leads the queue q, and thereby confirms its messages.
func (c *trio) Leader() int {
	c.t.Helper()
	out, stderr, status := c.Any().Do("cluster", "status", "--json", "--wait", "1m")
	if status != 0 {
		c.t.Fatalf("the cluster is not complete:\n%s%s", out, stderr)
	}
	for _, m := range Lines[embeddeddriver.Member](c.t, out) {
		if slices.Contains(m.Leads, "guesthand_q") {
			return slices.Index(c.Peers, m.Peer)
		}
	}
	c.t.Fatal("the queue has no leader")
	return 0
}

// Any returns the site of a running host.
func (c *trio) Any() *Site {
	return c.Sites[slices.IndexFunc(c.Hosts, func(p *Process) bool { return p != nil })]
}

// Send sends n messages, whose runs each send their number to the queue done, and repeats what was not confirmed.
func (c *trio) Send(from, n int) {
	c.t.Helper()
	ms := make([]drivers.Message, n)
	for i := range ms {
		ms[i] = drivers.Message{Job: "work", ID: strconv.Itoa(from + i),
			Payload: []byte(hosttest.Op('s', "done end", 0, strconv.Itoa(from+i)))}
	}
	for batch := range slices.Chunk(ms, 50) {
		hosttest.Eventually(c.t, Patience, "the messages to be confirmed", func() bool {
			// A question to a dead leader stays without an answer, so do not wait long. A message may be sent twice.
			ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
			defer cancel()
			sent, err := c.Any().Client().Send(ctx, "q", batch)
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

// Ended counts the runs that ended, by their numbers. It first restarts the hosts without the queue done, and then
// reads that queue as a host that only uses the cluster.
func (c *trio) Ended() map[string]int {
	c.t.Helper()
	for i, s := range c.Sites {
		c.Kill(i)
		before, after, _ := strings.Cut(c.Config(i), "[queues.done]")
		_, after, _ = strings.Cut(after, "[admin]")
		s.Write("config.toml", before+"[admin]"+after)
	}
	c.Start()
	ctx, cancel := context.WithTimeout(c.t.Context(), Patience)
	defer cancel()
	d, err := embeddeddriver.Open(ctx, embeddeddriver.Options{Peers: c.Peers, Self: embeddeddriver.Guest, Secret: TrioSecret})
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
