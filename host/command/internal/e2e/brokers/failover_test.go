package brokers_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver/rabbittest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// These tests are TestClusterSoak for the other brokers that replicate. The leader fails again and again, and comes
// back only after the hosts have continued without it. The log says how long that took.
//
//	make soak-failover T=5m

func TestFailoverSoakPostgres(t *testing.T) {
	s := newClusterSoak(t)
	primary, standby, url := pgtest.StartPair(t)
	s.startHosts(fmt.Sprintf("driver = \"postgres\"\nurl = %q", url))
	failOver := func() {
		standby.Promote()
		s.awaitWork()
		primary, standby = standby, primary
		standby.Follow(primary)
	}
	s.soak([]clusterFault{
		{"the primary is killed", func(*rand.Rand) { primary.Kill(); failOver() }},
		{"the primary freezes", func(*rand.Rand) { primary.Freeze(); failOver() }},
		{"the standby is killed, then the primary", func(*rand.Rand) {
			standby.Kill()
			time.Sleep(12 * time.Second) // senders give up and try again
			primary.Kill()
			standby.Restart()
			failOver()
		}},
	})
}

func TestFailoverSoakRedis(t *testing.T) {
	s := newClusterSoak(t)
	g := redistest.StartGroup(t, 5*time.Second) // replacing a primary that is only slow can lose messages
	s.startHosts(fmt.Sprintf("driver = \"redis\"\nurl = \"redis://%s/0\"\nsentinels = [\"%s\"]",
		redistest.GroupName, strings.Join(g.Addrs(), `", "`)))
	// The primary's machine also has a Sentinel.
	machine := func(fail, repair func(*redistest.Server)) func(*rand.Rand) {
		return func(*rand.Rand) {
			i := g.Await()
			fail(g.Servers[i])
			fail(g.Sentinels[i])
			s.awaitWork()
			repair(g.Servers[i])
			g.Sentinels[i].Kill() // one that was frozen would not act for 30 s
			g.Sentinels[i].Restart()
			g.Await()
		}
	}
	s.soak([]clusterFault{
		{"the primary is killed", machine((*redistest.Server).Kill, (*redistest.Server).Restart)},
		{"the primary freezes", machine((*redistest.Server).Pause, (*redistest.Server).Resume)},
	})
}

func TestFailoverSoakRabbitMQ(t *testing.T) {
	s := newClusterSoak(t)
	c := rabbittest.StartCluster(t, rabbittest.Options{Erlang: "-rabbit dead_letter_worker_publisher_confirm_timeout 10000"})
	s.startHosts(fmt.Sprintf("driver = \"rabbitmq\"\nurl = %q", c.URL()))
	leader := func(fail func(*rabbittest.Node) error) func(*rand.Rand) {
		return func(*rand.Rand) {
			n := c.Leader("guesthand.q")
			s.must(fail(n))
			s.awaitWork()
			s.must(errors.Join(n.Kill(), n.Up()))
		}
	}
	s.soak([]clusterFault{
		{"the leader is killed", leader((*rabbittest.Node).Kill)},
		{"the leader freezes", leader((*rabbittest.Node).Freeze)},
	})
}
