package redisdriver_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

const groupURL = "redis://" + redistest.GroupName + "/0"

// The driver follows the Sentinel with the latest news, although the old primary still answers, another Sentinel
// still names it, and a third is silent.
func TestSentinelsDisagree(t *testing.T) {
	t.Parallel()
	const login = "requirepass sesame"
	old, elected := redistest.Start(t), redistest.Start(t)
	silent, stale := old.Sentinel(t, login), old.Sentinel(t, login)
	informed := elected.Sentinel(t, login, "sentinel config-epoch "+redistest.GroupName+" 1")
	informed.Kill()
	d, err := redisdriver.Kind.Open(t.Context(), drivers.Settings{"url": groupURL, "copies": 1, "sentinel_password": "sesame",
		"sentinels": []string{silent.Addr, stale.Addr, informed.Addr}}, drivers.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer closeAll(t, d)
	q := openQueue(t, d, drivers.QueueOptions{})
	send(t, worker(t, elected, redisdriver.Options{}, drivers.QueueOptions{}), drivers.Message{ID: "m"})
	hasCounts(t, q, drivers.Counts{})
	silent.Pause()
	informed.Restart()
	settle(t, q, drivers.Ack, receive(t, q, 1)...)

	// It does not go back when only the Sentinel with the old news is left.
	send(t, worker(t, elected, redisdriver.Options{}, drivers.QueueOptions{}), drivers.Message{ID: "later"})
	informed.Kill()
	time.Sleep(4 * time.Second) // two rounds of questions
	hasCounts(t, q, drivers.Counts{Depth: 1})
}

func TestSentinelMistakes(t *testing.T) {
	t.Parallel()
	sentinel := redistest.Start(t).Sentinel(t)
	for want, o := range map[string]redisdriver.Options{
		"the server is a Sentinel: list it in sentinels": {URL: sentinel.URL},
		`no Sentinel names a primary for "other"`:        {URL: "redis://other", Sentinels: []string{sentinel.Addr}},
	} {
		if _, err := redisdriver.Open(t.Context(), o); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	q := worker(t, nil, redisdriver.Options{URL: groupURL, Sentinels: []string{sentinel.Addr}}, drivers.QueueOptions{})
	if found := fmt.Sprint(q.Info().Findings); !strings.Contains(found, "copies is 2, but the primary has 0 replicas") {
		t.Errorf("findings: %s", found)
	}
}

// A change is not confirmed until a replica has it, even if it is repeated over another connection.
func TestCopies(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t)
	replica := primary.Replica(t)
	o, qo := redisdriver.Options{Copies: 2}, drivers.QueueOptions{Lease: time.Hour}
	q, other := worker(t, primary, o, qo), worker(t, primary, o, drivers.QueueOptions{SendOnly: true})
	sendKey := func(q drivers.Queue, key string) error {
		return q.Send(t.Context(), []drivers.Message{{Job: "job", Key: key}})[0].Err
	}
	eventually(t, "the replica to connect", func() bool { return sendKey(q, "first") == nil })
	retry := []drivers.Settlement{{Delivery: receive(t, q, 1)[0], Verdict: drivers.Requeue}}

	replica.Pause()
	for i, err := range []error{sendKey(q, "second"), sendKey(other, "second"), q.Settle(t.Context(), retry)[0]} {
		if !strings.Contains(fmt.Sprint(err), "only 1 of 2 servers have the change") {
			t.Errorf("change %d without a replica: %v", i, err)
		}
	}
	replica.Resume()
	eventually(t, "confirmations", func() bool { return sendKey(other, "second") == nil && q.Settle(t.Context(), retry)[0] == nil })
	hasCounts(t, q, drivers.Counts{Depth: 2})
}

// While many changes wait for a replica, the host can renew and acknowledge messages.
func TestWaitingForCopiesLeavesAConnection(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t)
	q := worker(t, primary, redisdriver.Options{Copies: 2, AnswerTimeout: time.Hour}, drivers.QueueOptions{Lease: time.Hour})
	send(t, worker(t, primary, redisdriver.Options{}, drivers.QueueOptions{SendOnly: true}), drivers.Message{ID: "m"})
	ds := receive(t, q, 1)
	var senders sync.WaitGroup
	defer senders.Wait()
	for range 100 {
		senders.Go(func() {
			if err := q.Send(t.Context(), []drivers.Message{{Job: "job"}})[0].Err; err != nil {
				t.Error(err)
			}
		})
	}
	watcher := client(t, primary)
	eventually(t, "senders to wait for a replica", func() bool {
		return strings.Count(fmt.Sprint(raw(t, watcher, "client", "list")), "cmd=wait") >= 24
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := q.Renew(ctx, ds)[0]; err != nil {
		t.Error(err)
	}
	if err := q.Settle(ctx, []drivers.Settlement{{Delivery: ds[0], Verdict: drivers.Ack}})[0]; err != nil {
		t.Error(err)
	}
	primary.Replica(t)
}

// BenchmarkFailoverLoss counts the confirmed messages that one failover loses, of at most 200 a second.
//
//	go test ./drivers/redisdriver -run '^$' -bench FailoverLoss -benchtime 1x
func BenchmarkFailoverLoss(b *testing.B) {
	for _, fault := range []string{"killed", "cut-off", "by-command"} {
		for copies := 1; copies <= 3; copies++ {
			b.Run(fmt.Sprintf("%s/copies=%d", fault, copies), func(b *testing.B) { failoverLoss(b, fault, copies) })
		}
	}
}

func failoverLoss(b *testing.B, fault string, copies int) {
	g := redistest.StartGroup(b, 2*time.Second)
	q := worker(b, nil, redisdriver.Options{URL: groupURL, Sentinels: g.Addrs(), Copies: copies}, drivers.QueueOptions{})
	ctx, stop := context.WithCancel(b.Context())
	var confirmed []drivers.Message
	var sending sync.WaitGroup
	sending.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if m := []drivers.Message{{Job: "job", Key: fmt.Sprint(i)}}; q.Send(ctx, m)[0].Err == nil {
				confirmed = append(confirmed, m...)
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
	time.Sleep(2 * time.Second)
	failOver(b, g, fault)
	stop()
	sending.Wait()
	lost := 0
	for _, s := range q.Send(b.Context(), confirmed) {
		if s.Err != nil {
			b.Fatal(s.Err)
		}
		if !s.Duplicate {
			lost++
		}
	}
	b.ReportMetric(float64(len(confirmed)), "confirmed")
	b.ReportMetric(float64(lost), "lost")
}

// failOver returns when the group is complete again, with another primary.
func failOver(b *testing.B, g *redistest.Group, fault string) {
	old, sentinel := g.Servers[0], client(b, g.Sentinels[0])
	switch fault {
	case "by-command":
		raw(b, sentinel, "sentinel", "failover", redistest.GroupName)
	case "cut-off": // from its replicas for two seconds, and then killed
		raw(b, client(b, old), "acl", "setuser", "default", "-psync", "-sync")
		raw(b, client(b, old), "client", "kill", "type", "replica")
		time.Sleep(2 * time.Second)
		old.Kill()
	case "killed":
		old.Kill()
	}
	eventually(b, "a new primary", func() bool { return !strings.Contains(sentinel.Info(b.Context()).Val(), old.Addr) })
	if fault != "by-command" {
		old.Restart()
	}
	g.Await()
}
