package rabbittest

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// Cluster is three nodes that form a cluster.
type Cluster struct {
	Nodes []*Node
	t     testing.TB
}

// StartCluster runs a cluster until the test ends. It skips the test if RabbitMQ is not installed.
func StartCluster(t testing.TB, o Options) *Cluster {
	t.Helper()
	o.join = Start(t, o)
	return &Cluster{t: t, Nodes: []*Node{o.join, Start(t, o), Start(t, o)}}
}

// URL returns the addresses of all nodes.
func (c *Cluster) URL() string {
	return c.Nodes[0].URL + "," + c.Nodes[1].URL + "," + c.Nodes[2].URL
}

// Leader waits until a quorum queue is online on all nodes, and returns the node that leads it.
func (c *Cluster) Leader(queue string) *Node {
	c.t.Helper()
	for end := time.Now().Add(upWait); ; time.Sleep(time.Second) {
		out, err := c.Nodes[0].ctl(c.t.Context(), "list_queues", "name", "leader", "online")
		for line := range strings.Lines(out) {
			leads := func(n *Node) bool { return strings.HasPrefix(line, queue+"\t"+n.name) }
			if i := slices.IndexFunc(c.Nodes, leads); i >= 0 && strings.Count(line, "@") == 1+len(c.Nodes) {
				return c.Nodes[i]
			}
		}
		if time.Now().After(end) {
			c.t.Fatalf("queue %s is not online on all nodes after %s: %v\n%s", queue, upWait, err, out)
		}
	}
}
