package natsdriver_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// everything is the streams of a queue q and of a bucket b.
var everything = []string{"guesthand_q", "guesthand-dead_q", "KV_guesthand-tally_q", "KV_guesthand-kv_b"}

// openAll opens a queue and a bucket, which creates all kinds of streams.
func openAll(t *testing.T, d *natsdriver.Driver) {
	t.Helper()
	openQueue(t, d, drivers.QueueOptions{})
	if _, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"}); err != nil {
		t.Fatal(err)
	}
}

func replicas(t *testing.T, url string) map[string]int {
	t.Helper()
	nc, err := nats.Connect(url, nats.Timeout(queuetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	have := map[string]int{}
	for _, name := range everything {
		s, err := js.Stream(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		have[name] = s.CachedInfo().Config.Replicas
	}
	return have
}

// A cluster of three nodes keeps three copies of everything. What has fewer can be found and scaled.
func TestReplicas(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	single := openURL(t, natsdriver.Options{URL: c.URL(), Replicas: 1})
	openAll(t, single)
	for name, n := range replicas(t, c.URL()) {
		if n != 1 {
			t.Errorf("replicas = 1: %s has %d", name, n)
		}
	}
	if few, err := single.Replicate(t.Context(), true); err != nil || len(few) > 0 {
		t.Errorf("as configured, yet listed: %v, %v", few, err)
	}
	d := openURL(t, natsdriver.Options{URL: c.URL()})
	few, err := d.Replicate(t.Context(), true)
	if err != nil || len(few) != len(everything) || few[0].Has != 1 || few[0].Wanted != 3 {
		t.Errorf("with fewer than three: %v, %v", few, err)
	}
	const messages = 200
	queuetest.Send(t, openQueue(t, single, drivers.QueueOptions{SendOnly: true}),
		slices.Repeat([]drivers.Message{{Job: "j", Payload: make([]byte, 32<<10)}}, messages)...)
	if changed, err := d.Replicate(t.Context(), false); err != nil || len(changed) != len(few) {
		t.Errorf("scaled: %v, %v", changed, err)
	}
	for _, n := range c.Nodes {
		if stored, consumers := n.Stored(t, "guesthand_q"); stored < messages || consumers == 0 {
			t.Errorf("after scaling: node %s has %d of %d messages and %d consumers", n.Name, stored, messages, consumers)
		}
	}
	for name, n := range replicas(t, c.URL()) {
		if n != 3 {
			t.Errorf("after scaling: %s has %d replicas", name, n)
		}
	}
	if err := d.RemoveQueue(t.Context(), "q"); err != nil {
		t.Fatal(err)
	}
	openAll(t, d)
	for name, n := range replicas(t, c.URL()) {
		if n != 3 {
			t.Errorf("created: %s has %d replicas", name, n)
		}
	}
}

// Handlers read what was last written, also after their bucket was scaled.
func TestScaledBucketIsUpToDate(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	var buckets []drivers.Bucket // one over each node
	for _, n := range c.Nodes {
		b, err := openURL(t, natsdriver.Options{URL: n.URL, Replicas: 1}).OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
		if err != nil {
			t.Fatal(err)
		}
		buckets = append(buckets, b)
	}
	d := openURL(t, natsdriver.Options{URL: c.URL()})
	if few, err := d.Replicate(t.Context(), false); err != nil || len(few) != 1 {
		t.Fatalf("Replicate() = %v, %v, want one stream", few, err)
	}
	stale := 0
	for i, end := 0, time.Now().Add(4*time.Second); time.Now().Before(end); i++ { // followers answer after a second
		b, want := buckets[i%3], fmt.Append(nil, i)
		if err := b.Put(t.Context(), []byte("k"), want, 0); err != nil {
			t.Fatal(err)
		}
		got, err := b.Get(t.Context(), []byte("k"))
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			stale++
		}
	}
	if stale > 0 {
		t.Errorf("%d values were old ones", stale)
	}
}

// A search reads a stream through a new consumer, which the other nodes may not know yet.
func TestSearchesOnCluster(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	q := openQueue(t, openURL(t, natsdriver.Options{URL: c.URL(), Replicas: 1}), drivers.QueueOptions{})
	send(t, q, drivers.Message{ID: "m", Job: "job"}, drivers.Message{ID: "later", Job: "job"})
	for _, d := range receive(t, q, 2) {
		if d.ID == "m" {
			settle(t, q, bury(d))
		} else {
			settle(t, q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: time.Hour})
		}
	}
	for i := range 100 {
		if _, err := q.(drivers.DeadLetters).GetDead(t.Context(), "m"); err != nil {
			t.Fatalf("GetDead() number %d = %v, want no error", i, err)
		}
		if _, err := q.Counts(t.Context()); err != nil {
			t.Fatalf("Counts() number %d = %v, want no error", i, err)
		}
	}
}

// place creates the streams of a queue with one replica each: the tallies on one node, everything else on another.
func place(t *testing.T, queue string, work, tallies *natstest.Node) {
	t.Helper()
	_, js := client(t, work.Server)
	on := func(n *natstest.Node) *jetstream.Placement { return &jetstream.Placement{Tags: []string{n.Name}} }
	for _, s := range []jetstream.StreamConfig{
		{Name: "guesthand_" + queue, Subjects: []string{"guesthand." + queue + ".>"}, Retention: jetstream.WorkQueuePolicy,
			Placement: on(work)},
		{Name: "guesthand-dead_" + queue, Subjects: []string{"guesthand.dead." + queue + ".>"}, Placement: on(work)},
		{Name: "KV_guesthand-tally_" + queue, Subjects: []string{"$KV.guesthand-tally_" + queue + ".>"}, AllowRollup: true,
			MaxMsgsPerSubject: 2, Discard: jetstream.DiscardNew, Placement: on(tallies)},
	} {
		if _, err := js.CreateStream(t.Context(), s); err != nil {
			t.Fatal(err)
		}
	}
}

// While the tallies' node is away, messages that need them wait. They do not stall, however long that takes.
func TestTalliesAreAway(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	place(t, "q", c.Nodes[0], c.Nodes[1])
	const lease = queuetest.ShortLease
	q := openQueue(t, openURL(t, natsdriver.Options{URL: c.Nodes[0].URL}), drivers.QueueOptions{Lease: lease})
	send(t, q, jobs(5)...)
	for _, d := range receive(t, q, 5) {
		settle(t, q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: time.Second,
			Carry: drivers.Carry{Tally: drivers.Tally{Failures: 1}}})
	}
	c.Nodes[1].Kill()
	nothing(t, q, 3*lease)
	back := time.Now()
	c.Nodes[1].Restart()
	for _, d := range receive(t, q, 5) {
		if want := (drivers.Tally{Failures: 1}); d.Carry.Tally != want || back.Sub(d.Received) > lease {
			t.Errorf("%s: %+v, with a lease from %s before the node came back", d.ID, d.Carry.Tally, back.Sub(d.Received))
		}
		settle(t, q, ack(d))
	}
}

// The node of one queue is away: this is reported, a new host serves the other queue, and the first one when the node
// is back.
func TestOneQueueIsAway(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	place(t, "a", c.Nodes[0], c.Nodes[0])
	place(t, "b", c.Nodes[1], c.Nodes[1])
	d := openURL(t, natsdriver.Options{URL: c.Nodes[0].URL})
	openQueue(t, d, drivers.QueueOptions{Name: "a"})
	openQueue(t, d, drivers.QueueOptions{Name: "b"})
	if err := d.Ping(t.Context()); err != nil {
		t.Error(err)
	}
	c.Nodes[1].Kill()
	if err := d.Ping(t.Context()); err == nil || !strings.Contains(err.Error(), "queue b") {
		t.Errorf("ping without the node of b: %v", err)
	}
	late := openURL(t, natsdriver.Options{URL: c.Nodes[0].URL})
	for _, name := range []string{"b", "a"} {
		q := openQueue(t, late, drivers.QueueOptions{Name: name})
		if name == "b" {
			c.Nodes[1].Restart()
		}
		eventually(t, "the stream of "+name, func() bool {
			return queuetest.SendResults(t, q, drivers.Message{ID: name, Job: "job", Key: name})[0] == nil
		})
		settle(t, q, ack(receive(t, q, 1)[0]))
	}
}

// On a cluster, a tally is removed only after the leader has confirmed the acknowledgement of its own message.
func TestEachAckWithTallyIsConfirmed(t *testing.T) {
	t.Parallel()
	n := natstest.StartCluster(t, 3).Nodes[0]
	q := openQueue(t, openURL(t, natsdriver.Options{URL: n.URL}), drivers.QueueOptions{})
	send(t, q, jobs(3)...)
	for _, d := range receive(t, q, 3) {
		settle(t, q, requeue(d, drivers.Tally{Failures: 1}))
	}
	ds := receive(t, q, 3)
	nc, _ := client(t, n.Server)
	acks, err := nc.SubscribeSync("$JS.ACK.>")
	if err = errors.Join(err, nc.Flush()); err != nil {
		t.Fatal(err)
	}
	queuetest.SettleAll(t, q, drivers.Ack, ds...)
	for range ds {
		if m, err := acks.NextMsg(queuetest.Patience); err != nil || m.Reply == "" {
			t.Fatalf("the next acknowledgement is %+v, %v, want one that asks for an answer", m, err)
		}
	}
}

// A host starts although it loses its node at that moment.
func TestNodeDiesWhileOpening(t *testing.T) {
	t.Parallel()
	n := natstest.StartCluster(t, 3).Nodes[0]
	d := openURL(t, natsdriver.Options{URL: n.URL})
	send(t, openQueue(t, d, drivers.QueueOptions{SendOnly: true}), jobs(1)...)
	n.Kill()
	eventually(t, "a lost connection", func() bool { return d.Ping(t.Context()) != nil })
	var restarting sync.WaitGroup
	defer restarting.Wait()
	restarting.Go(n.Restart)
	receive(t, openQueue(t, d, drivers.QueueOptions{}), 1)
}

// When the leader of a queue dies, a settlement succeeds as soon as there is a new one, and messages arrive again.
func TestLeaderDies(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	leader := func() *natstest.Node { return c.Leader(t, "guesthand_q", "guesthand") }
	q := openQueue(t, openURL(t, natsdriver.Options{URL: c.URL()}), drivers.QueueOptions{Lease: time.Minute})
	send(t, q, drivers.Message{ID: "held", Job: "job"}, drivers.Message{ID: "next", Job: "job"})
	d := receive(t, q, 1)[0]
	leader().Kill()
	killed := time.Now()
	elected := make(chan time.Time, 1)
	go func() {
		defer close(elected) // if there is none, the test has failed
		leader()
		elected <- time.Now()
	}()
	for tries := 1; ; tries++ {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		err := q.Settle(ctx, []drivers.Settlement{requeue(d, drivers.Tally{Failures: 1})})[0]
		cancel()
		if took := time.Since(began); took > 20*time.Second {
			t.Errorf("try %d took %s: %v", tries, took, err)
		}
		if err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	settled := time.Now()
	both := receive(t, q, 2)
	at := <-elected
	t.Logf("new leader after %s, settled %s later, received %s later", at.Sub(killed), settled.Sub(at), time.Since(at))
	for _, d := range both {
		if d.ID == "held" && d.Carry.Tally != (drivers.Tally{Failures: 1}) {
			t.Errorf("the held message has the tally %+v, want one failure", d.Carry.Tally)
		}
		settle(t, q, ack(d))
	}
}

// The anchor stays in the stream and with the consumer. Hosts neither run nor count it.
func TestAnchor(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	o := drivers.QueueOptions{Lease: 2 * time.Second}
	q := openQueue(t, openURL(t, natsdriver.Options{URL: c.URL()}), o)
	another := openQueue(t, openURL(t, natsdriver.Options{URL: c.URL()}), o)
	send(t, q, jobs(3)...)
	for _, d := range receive(t, q, 3) {
		settle(t, q, ack(d))
	}
	nothing(t, another, 3*time.Second) // longer than the lease
	eventually(t, "an empty queue", func() bool {
		n, err := another.Counts(t.Context())
		return err == nil && n == (drivers.Counts{})
	})
	_, js := client(t, c.Nodes[0].Server)
	k, err := js.Consumer(t.Context(), "guesthand_q", "guesthand")
	if err != nil {
		t.Fatal(err)
	}
	if i := k.CachedInfo(); i.NumAckPending != 1 || i.AckFloor.Stream != 0 {
		t.Errorf("%d pending, acknowledged up to %d", i.NumAckPending, i.AckFloor.Stream)
	}
}

// The host does not write into a stream of others. It tells them how to add an anchor, and treats that as its own.
func TestAnchorInStreamOfOthers(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	_, js := client(t, c.Nodes[0].Server)
	eventually(t, "a stream with three replicas", func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"},
			Retention: jetstream.WorkQueuePolicy, Replicas: 3})
		return err == nil
	})
	open := func() (q drivers.Queue, findings string) {
		q = openQueue(t, openURL(t, natsdriver.Options{URL: c.URL()}), drivers.QueueOptions{Names: map[string]string{"stream": "ORDERS"}})
		return q, fmt.Sprint(q.Info().Findings)
	}
	if _, findings := open(); !strings.Contains(findings, "nats pub 'orders.=anchor' anchor") {
		t.Errorf("without an anchor: %s", findings)
	}
	if _, err := js.Publish(t.Context(), "orders.=anchor", []byte("anchor")); err != nil {
		t.Fatal(err)
	}
	q, findings := open()
	if strings.Contains(findings, "anchor") {
		t.Errorf("with an anchor: %s", findings)
	}
	send(t, q, jobs(1)...)
	settle(t, q, ack(receive(t, q, 1)[0]))
	eventually(t, "an empty queue", func() bool {
		n, err := q.Counts(t.Context())
		return err == nil && n == (drivers.Counts{})
	})
}

// Messages on their way to a leader that dies are stored by the next one, each once.
func TestSendOutlivesLeader(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	q := openQueue(t, openURL(t, natsdriver.Options{URL: c.URL()}), drivers.QueueOptions{SendOnly: true})
	leader := c.Leader(t, "guesthand_q", "")
	other := c.Nodes[(slices.Index(c.Nodes, leader)+1)%3]
	through := openQueue(t, openURL(t, natsdriver.Options{URL: other.URL}), drivers.QueueOptions{SendOnly: true})
	leader.Pause()
	ms := jobs(20)
	for i := range ms[:10] {
		ms[i].Key = ms[i].ID
	}
	for i, s := range through.Send(t.Context(), ms) {
		if s.Err != nil || s.Duplicate || s.ID != ms[i].ID {
			t.Errorf("Send(%s) = %+v, want its id, no duplicate and no error", ms[i].ID, s)
		}
	}
	leader.Resume()
	c.Await(t)
	// The old leader may answer with its own count until it learns of the new one.
	queuetest.Until(t, func() error {
		n, err := q.Counts(t.Context())
		if err == nil && n.Depth != len(ms) {
			return fmt.Errorf("depth %d, want %d", n.Depth, len(ms))
		}
		return err
	})
}

// A message can be on its way to this host, through a node that was frozen, while another host ends it under a new
// leader. It must not run again.
func TestMessageEndedOnItsWay(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	p := servertest.Through(t, c.Nodes[0].URL)
	q := openQueue(t, openURL(t, natsdriver.Options{URL: p.URL}), drivers.QueueOptions{})
	_, js := client(t, c.Nodes[0].Server)
	send(t, q, drivers.Message{ID: "m", Job: "job"})
	operator := opened(t, c.Nodes[0].Server, natsdriver.Options{}, drivers.QueueOptions{SendOnly: true})
	consumer := func() (info *jetstream.ConsumerInfo) {
		queuetest.Until(t, func() error {
			k, err := js.Consumer(t.Context(), "guesthand_q", "guesthand")
			if err == nil {
				info = k.CachedInfo()
			}
			return err
		})
		return info
	}
	eventually(t, "a delivery on its way", func() bool {
		p.Release()
		settle(t, q, drivers.Settlement{Delivery: receive(t, q, 1)[0], Verdict: drivers.Requeue, Delay: time.Hour})
		before := consumer().Delivered.Consumer
		nothing(t, q, 100*time.Millisecond) // leaves a request open, but only for a second
		p.Hold()
		if _, err := operator.(drivers.Finder).PromoteWaiting(t.Context(), "m"); err != nil {
			t.Fatal(err)
		}
		delivered := func() bool { return consumer().Delivered.Consumer > before }
		eventually(t, "a delivery, or the request's end", func() bool {
			return delivered() || consumer().NumWaiting == 0
		})
		return delivered()
	})
	for _, name := range []string{"KV_guesthand-tally_q", "guesthand_q"} {
		s, err := js.Stream(t.Context(), name)
		if err == nil {
			err = s.Purge(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	p.Release()
	nothing(t, q, time.Second)
}

// A node that is killed forgets how often it delivered its messages. Their failures still count, although the host is
// connected to another node, which lives on.
func TestFailuresSurviveTheirNode(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	place(t, "q", c.Nodes[0], c.Nodes[1])
	q := openQueue(t, openURL(t, natsdriver.Options{URL: c.Nodes[2].URL}), drivers.QueueOptions{Lease: 5 * time.Second})
	// The node writes its counts ten times a second. What follows the first write is lost.
	send(t, q, drivers.Message{ID: "first", Job: "job"})
	first := receive(t, q, 1)[0]
	const n = 8
	send(t, q, jobs(n)...)
	var all []drivers.Settlement
	for _, d := range receive(t, q, n) {
		all = append(all, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: time.Second,
			Carry: drivers.Carry{Tally: drivers.Tally{Failures: 1}}})
	}
	settle(t, q, all...)
	c.Nodes[0].Kill()
	c.Nodes[0].Restart()
	for _, d := range receive(t, q, n+1) {
		if d.Carry.Failures != 1 && d.ID != first.ID {
			t.Errorf("message %s has the tally %+v, want one failure", d.ID, d.Carry.Tally)
		}
		settle(t, q, ack(d))
	}
}

// openURL opens a driver until the test ends.
func openURL(t *testing.T, o natsdriver.Options) *natsdriver.Driver {
	t.Helper()
	d, err := natsdriver.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	return d
}

func jobs(n int) []drivers.Message {
	ms := make([]drivers.Message, n)
	for i := range ms {
		ms[i] = drivers.Message{ID: fmt.Sprint("m", i), Job: "job"}
	}
	return ms
}
