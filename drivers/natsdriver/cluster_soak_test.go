package natsdriver_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// TestLeaderDeathSoak repeats the faults against which the anchor protects: while many messages are delayed, a follower
// is killed, and then the leader. Every message must arrive.
//
//	GUESTHAND_CLUSTER_SOAK_FOR=30m go test ./drivers/natsdriver -run LeaderDeathSoak -timeout 0 -v
func TestLeaderDeathSoak(t *testing.T) {
	span, err := time.ParseDuration(os.Getenv("GUESTHAND_CLUSTER_SOAK_FOR"))
	if err != nil {
		t.Skip("GUESTHAND_CLUSTER_SOAK_FOR is not set: make soak-failover runs this")
	}
	c := natstest.StartCluster(t, 3)
	q := openQueue(t, openURL(t, natsdriver.Options{URL: c.URL()}), drivers.QueueOptions{Lease: 10 * time.Second})
	var sent []string
	var arrived map[string]bool
	var sending, receiving sync.WaitGroup
	faults, cancel := context.WithTimeout(t.Context(), span)
	defer cancel()
	all, stop := context.WithCancel(t.Context())
	defer stop()
	sending.Go(func() { sent = sendDelayed(faults, q) })
	receiving.Go(func() { arrived = acknowledgeAll(all, q) })

	crash := func(n *natstest.Node, away time.Duration) {
		n.Kill()
		time.Sleep(away)
		n.Restart()
		c.Await(t)
	}
	leader := func() *natstest.Node { return c.Leader(t, "guesthand_q", "guesthand") }
	deaths := 0
	for ; faults.Err() == nil; deaths++ {
		// The follower stays away until the leader may have compacted its log, so that it gets a snapshot.
		crash(c.Nodes[(slices.Index(c.Nodes, leader())+1+rand.N(2))%3], rand.N(10*time.Second))
		crash(leader(), 0)
	}
	sending.Wait()
	eventually(t, "an empty queue", func() bool {
		n, err := q.Counts(t.Context())
		return err == nil && n.Depth == 0
	})
	stop()
	receiving.Wait()
	t.Logf("%d messages, %d deaths of the leader", len(sent), deaths)
	if lost := slices.DeleteFunc(sent, func(id string) bool { return arrived[id] }); len(lost) > 0 {
		t.Errorf("%d messages were lost, from %s to %s", len(lost), lost[0], lost[len(lost)-1])
	}
}

// sendDelayed sends delayed messages until ctx ends, and returns the ids of the confirmed ones.
func sendDelayed(ctx context.Context, q drivers.Queue) (ids []string) {
	for i := 0; ctx.Err() == nil; i++ {
		ms := make([]drivers.Message, 10)
		for k := range ms {
			ms[k] = drivers.Message{ID: fmt.Sprint(i, "-", k), Job: "job", NotBefore: time.Now().Add(25 * time.Second)}
		}
		for _, s := range q.Send(ctx, ms) {
			if s.Err == nil {
				ids = append(ids, s.ID)
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	return ids
}

// acknowledgeAll acknowledges messages until ctx ends, and returns their ids.
func acknowledgeAll(ctx context.Context, q drivers.Queue) map[string]bool {
	ids := map[string]bool{}
	for ctx.Err() == nil {
		ds, err := q.Receive(ctx, 64)
		if err != nil {
			time.Sleep(100 * time.Millisecond)
		}
		var acks []drivers.Settlement
		for _, d := range ds {
			ids[d.ID] = true
			acks = append(acks, ack(d))
		}
		q.Settle(ctx, acks) // if one fails, its message comes again
	}
	return ids
}
