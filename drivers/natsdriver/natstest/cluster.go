package natstest

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// Cluster is a few nats-servers that form a cluster, each a process of its own.
type Cluster struct {
	Nodes []*Node
}

// Node is one server of a cluster. Streams can be placed on it by its name, which is also its tag.
type Node struct {
	*Server
	Name    string
	Dir     string // with its store
	monitor string // the URL of its monitoring
	// routes are the connections between this node and the others, clients the ones that Through made.
	routes, clients []*servertest.Proxy
}

// StartCluster starts a cluster of n nodes, which runs until the test ends. It returns when all nodes are healthy.
func StartCluster(t testing.TB, n int) *Cluster {
	t.Helper()
	ports, release, err := servertest.FreePorts(3 * n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	c := &Cluster{}
	for i := range n {
		c.Nodes = append(c.Nodes, &Node{Name: fmt.Sprintf("n%d", i+1), Dir: t.TempDir(),
			monitor: fmt.Sprintf("http://127.0.0.1:%d", ports[3*i+2])})
	}
	binary := build(t)
	for i, node := range c.Nodes {
		config := filepath.Join(node.Dir, "nats.conf")
		text := node.config(ports[3*i], ports[3*i+1], ports[3*i+2], c.connect(t, node, ports))
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		addr := fmt.Sprintf("127.0.0.1:%d", ports[3*i])
		p := servertest.Start(t, upWait, func() bool { return answers(addr) }, binary, "-c", config)
		node.Server = &Server{URL: "nats://" + addr, Process: p}
	}
	c.Await(t)
	return c
}

// connect returns the addresses at which a node finds itself and the others. Each pair of nodes has its own proxies, so
// that a test can cut them off from each other.
func (c *Cluster) connect(t testing.TB, from *Node, ports []int) (routes []string) {
	for i, to := range c.Nodes {
		route := fmt.Sprintf("nats://127.0.0.1:%d", ports[3*i+1])
		if to != from {
			p := servertest.Through(t, route)
			from.routes, to.routes = append(from.routes, p), append(to.routes, p)
			route = p.URL
		}
		routes = append(routes, route)
	}
	return routes
}

// config returns the node's configuration. It tells no one its own address, so that all connections pass the proxies.
func (n *Node) config(client, route, monitor int, routes []string) string {
	return fmt.Sprintf(`server_name: %[1]s
server_tags: ["%[1]s"]
listen: "127.0.0.1:%[2]d"
http: "127.0.0.1:%[3]d"
jetstream { store_dir: %[4]q }
cluster { name: test, listen: "127.0.0.1:%[5]d", advertise: "127.0.0.1:1", no_advertise: true, routes: [%[6]s] }
accounts { APP { jetstream: enabled, users: [{user: app, password: app}] }, $SYS { users: [{user: sys, password: sys}] } }
no_auth_user: app
`, n.Name, client, monitor, filepath.Join(n.Dir, "store"), route, strings.Join(routes, ", "))
}

// Through returns an address for clients that CutOff reaches, too.
func (n *Node) Through(t testing.TB) string {
	t.Helper()
	p := servertest.Through(t, n.URL)
	n.clients = append(n.clients, p)
	return p.URL
}

// Isolate cuts a node off from the others, without a word to either side. Clients still reach it.
func (n *Node) Isolate() { silence(n.routes) }

// CutOff is Isolate for clients as well.
func (n *Node) CutOff() {
	silence(n.routes)
	silence(n.clients)
}

func silence(ps []*servertest.Proxy) {
	for _, p := range ps {
		p.LoseRequests()
		p.LoseAnswers()
	}
}

// Rejoin ends Isolate and CutOff.
func (n *Node) Rejoin() {
	for _, p := range slices.Concat(n.routes, n.clients) {
		p.Cut()
	}
}

// StepDown makes the leaders of a stream, of its consumer and of the cluster resign. This node passes it on.
func (n *Node) StepDown(stream, consumer string) error {
	return errors.Join(n.publish("sys", "$JS.API.META.LEADER.STEPDOWN"),
		n.publish("app", "$JS.API.STREAM.LEADER.STEPDOWN."+stream),
		n.publish("app", "$JS.API.CONSUMER.LEADER.STEPDOWN."+stream+"."+consumer))
}

// publish sends an empty request and ignores the answer.
func (n *Node) publish(user, subject string) error {
	c, err := net.DialTimeout("tcp", strings.TrimPrefix(n.URL, "nats://"), time.Second)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	if err := c.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(c, "CONNECT {\"user\":%q,\"pass\":%q,\"verbose\":false}\r\nPUB %s _INBOX.none 0\r\n\r\nPING\r\n",
		user, user, subject); err != nil {
		return err
	}
	for r := bufio.NewScanner(c); r.Scan(); {
		if strings.HasPrefix(r.Text(), "-ERR") {
			return errors.New(r.Text())
		}
		if strings.HasPrefix(r.Text(), "PONG") {
			return nil
		}
	}
	return io.ErrUnexpectedEOF
}

// URL is the addresses of all nodes, the given ones first.
func (c *Cluster) URL(first ...*Node) string {
	urls := make([]string, 0, len(c.Nodes)+len(first))
	for _, n := range append(first, c.Nodes...) {
		urls = append(urls, n.URL)
	}
	return strings.Join(urls, ",")
}

// Await waits until all nodes are healthy: they have a leader, and have caught up with it.
func (c *Cluster) Await(t testing.TB) {
	t.Helper()
	for end := time.Now().Add(upWait); ; time.Sleep(20 * time.Millisecond) {
		healthy := 0
		for _, n := range c.Nodes {
			if n.get("/healthz", &struct{}{}) {
				healthy++
			}
		}
		if healthy == len(c.Nodes) {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%d of %d nodes are healthy after %s", healthy, len(c.Nodes), upWait)
		}
	}
}

// Leader returns the node that leads a stream, or its consumer if one is named. It waits until there is one.
func (c *Cluster) Leader(t testing.TB, stream, consumer string) *Node {
	t.Helper()
	for end := time.Now().Add(upWait); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		for _, asked := range c.Nodes {
			leader := asked.leader(stream, consumer)
			for _, n := range c.Nodes {
				if n.Name == leader && n.leader(stream, consumer) == leader {
					return n
				}
			}
		}
	}
	t.Fatalf("stream %s, consumer %q: no leader after %s", stream, consumer, upWait)
	return nil
}

// leader returns the name of the leader that this node knows, or "".
func (n *Node) leader(stream, consumer string) string {
	type part struct {
		Name    string
		Cluster struct{ Leader string }
	}
	var all struct {
		Accounts []struct {
			Streams []struct {
				part
				Consumers []part `json:"consumer_detail"`
			} `json:"stream_detail"`
		} `json:"account_details"`
	}
	if !n.get("/jsz?streams=true&consumers=true", &all) {
		return ""
	}
	for _, a := range all.Accounts {
		for _, s := range a.Streams {
			if s.Name != stream {
				continue
			}
			if consumer == "" {
				return s.Cluster.Leader
			}
			for _, c := range s.Consumers {
				if c.Name == consumer {
					return c.Cluster.Leader
				}
			}
		}
	}
	return ""
}

// Stored returns how many messages of a stream this node has, and how many of its consumers.
func (n *Node) Stored(t testing.TB, stream string) (messages, consumers int) {
	t.Helper()
	var all struct {
		Accounts []struct {
			Streams []struct {
				Name  string
				State struct {
					Messages  int
					Consumers int `json:"consumer_count"`
				}
			} `json:"stream_detail"`
		} `json:"account_details"`
	}
	for end := time.Now().Add(upWait); !n.get("/jsz?streams=true", &all); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("node %s: no monitoring after %s", n.Name, upWait)
		}
	}
	for _, a := range all.Accounts {
		for _, s := range a.Streams {
			if s.Name == stream {
				return s.State.Messages, s.State.Consumers
			}
		}
	}
	return 0, 0
}

// get reads a page of the server's monitoring. It reports whether the server is well and the page could be read.
func (n *Node) get(page string, into any) bool {
	client := http.Client{Timeout: time.Second}
	r, err := client.Get(n.monitor + page)
	if err != nil {
		return false
	}
	defer func() { _ = r.Body.Close() }()
	return r.StatusCode == http.StatusOK && json.NewDecoder(r.Body).Decode(into) == nil
}
