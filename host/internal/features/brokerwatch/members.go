package brokerwatch

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// restartTime is how long a member of a cluster may be absent, as during an upgrade.
const restartTime = 25 * time.Second

// clustered is the driver of a broker that consists of the hosts.
type clustered interface {
	Absent() (peers []string, spare int)
}

// members knows which members of a cluster are absent.
type members struct{ found atomic.Pointer[absence] }

type absence struct {
	peers []string
	spare int
	since time.Time
}

func (m *members) look(ctx context.Context, h *feature.Host, broker string) error {
	d, err := h.Broker(ctx, broker)
	cluster, ok := d.(clustered)
	if !ok {
		return err
	}
	now := &absence{since: time.Now().UTC()}
	if now.peers, now.spare = cluster.Absent(); len(now.peers) == 0 {
		now = nil
	} else if before := m.found.Load(); before != nil && slices.ContainsFunc(before.peers, func(p string) bool { return slices.Contains(now.peers, p) }) {
		now.since = before.since
	}
	m.found.Store(now)
	return nil
}

func (m *members) problems(broker string) []problems.Problem {
	a := m.found.Load()
	if a == nil || time.Since(a.since) < restartTime {
		return nil
	}
	p := problems.New(problems.Cluster, "", "", "broker "+broker+": the cluster cannot lose another host", a.since)
	if a.spare > 0 {
		p = problems.New(problems.Cluster, "", "", "broker "+broker+": the cluster is not complete", a.since)
		p.Severity = problems.Ticket
	}
	p.Text += fmt.Sprintf("; it lacks %s. Start that host, or replace it if its disk is lost", strings.Join(a.peers, ", "))
	return []problems.Problem{p}
}
