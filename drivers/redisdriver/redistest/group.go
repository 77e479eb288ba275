package redistest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// GroupName is the name under which the Sentinels of a Group know its primary.
const GroupName = "jobs"

// groupWait is the longest time for a failover, or for a server's return.
const groupWait = 3 * time.Minute

// Group is a primary, two replicas and three Sentinels.
type Group struct {
	Servers, Sentinels []*Server
	t                  testing.TB
}

// StartGroup runs a group until the test ends. The first server is the primary. The Sentinels replace a primary that
// has not answered for downAfter.
func StartGroup(t testing.TB, downAfter time.Duration) *Group {
	t.Helper()
	primary := Start(t)
	g := &Group{t: t, Servers: []*Server{primary, primary.Replica(t), primary.Replica(t)}}
	for range 3 {
		g.Sentinels = append(g.Sentinels, primary.Sentinel(t,
			fmt.Sprintf("sentinel down-after-milliseconds %s %d", GroupName, downAfter.Milliseconds())))
	}
	g.Await()
	return g
}

// Replica runs a replica of the server until the test ends.
func (s *Server) Replica(t testing.TB) *Server {
	t.Helper()
	return Start(t, "replicaof "+strings.Replace(s.Addr, ":", " ", 1))
}

// Sentinel runs a Sentinel for the server until the test ends. A failover needs two of them.
func (s *Server) Sentinel(t testing.TB, config ...string) *Server {
	t.Helper()
	text := fmt.Sprintf("sentinel monitor %[1]s %[2]s 2\nsentinel failover-timeout %[1]s 5000\n",
		GroupName, strings.Replace(s.Addr, ":", " ", 1))
	return start(t, text+strings.Join(config, "\n"), "--sentinel")
}

// Addrs returns the addresses of the Sentinels.
func (g *Group) Addrs() (addrs []string) {
	for _, s := range g.Sentinels {
		addrs = append(addrs, s.Addr)
	}
	return addrs
}

// Await waits until one server has both others as its replicas, and all Sentinels know that. It returns its index.
func (g *Group) Await() int {
	g.t.Helper()
	for end := time.Now().Add(groupWait); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if i := slices.IndexFunc(g.Servers, g.leads); i >= 0 {
			return i
		}
	}
	g.t.Fatalf("Redis has no primary with two replicas after %s", groupWait)
	return 0
}

func (g *Group) leads(s *Server) bool {
	disagrees := func(sentinel *Server) bool {
		return !strings.Contains(g.info(sentinel), "status=ok,address="+s.Addr+",slaves=2,sentinels=3")
	}
	return strings.Count(g.info(s), "state=online") == 2 && !slices.ContainsFunc(g.Sentinels, disagrees)
}

// info returns the answer to INFO, or "" if there is none.
func (g *Group) info(s *Server) string {
	c := redis.NewClient(&redis.Options{Addr: s.Addr, Protocol: 2})
	defer func() { _ = c.Close() }()
	return c.Info(g.t.Context()).Val()
}
