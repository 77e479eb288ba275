package redisdriver_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// keepIdle ends a URL for a proxy that loses answers. A new connection could not even log in through it.
const keepIdle = "?conn_max_idle_time=1h"

// quickReap finds orphans quickly.
var quickReap = redisdriver.Options{ReapEvery: 50 * time.Millisecond}

// stall returns the tally of a message that stalled n times.
func stall(n int) drivers.Tally { return drivers.Tally{Stalls: n} }

// hibiken/asynq#1051 and #1144: after an eviction, a message in flight without an entry for its
// lease was never found again.
func TestOrphanInFlight(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	dying := open(t, s, redisdriver.Options{ReapEvery: time.Hour})
	lost := openQueue(t, dying, drivers.QueueOptions{Lease: time.Second})
	send(t, lost, drivers.Message{ID: "m"})
	receive(t, lost, 1)
	dying.Abandon()
	raw(t, client(t, s), "del", "guesthand:{q}:lease")

	q := worker(t, s, quickReap, drivers.QueueOptions{Lease: queuetest.ShortLease})
	d := receive(t, q, 1)[0]
	if d.Carry.Tally != stall(1) || d.Stalled != 1 || !d.Held {
		t.Errorf("came back with %+v, stalled %d, held %t", d.Carry.Tally, d.Stalled, d.Held)
	}
	settle(t, q, drivers.Ack, d)
	hasCounts(t, q, drivers.Counts{})
}

// The next renewal restores a lost entry for the lease.
func TestOrphanHeldByLivingWorker(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	q := worker(t, s, redisdriver.Options{ReapEvery: time.Hour}, drivers.QueueOptions{Lease: time.Hour})
	send(t, q, drivers.Message{ID: "m"})
	d := receive(t, q, 1)
	raw(t, client(t, s), "del", "guesthand:{q}:lease")
	if err := q.Renew(t.Context(), d)[0]; err != nil {
		t.Fatal(err)
	}
	hasCounts(t, q, drivers.Counts{Depth: 1, InFlight: 1})
	settle(t, q, drivers.Ack, d...)
}

// A host with a short lease does not take a message from a living worker with a long lease, even if
// the server has lost the entry for that lease.
func TestOrphanOfALongerLease(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	long := worker(t, s, redisdriver.Options{ReapEvery: time.Hour}, drivers.QueueOptions{Lease: time.Hour})
	send(t, long, drivers.Message{ID: "m"})
	d := receive(t, long, 1)
	c := client(t, s)
	raw(t, c, "del", "guesthand:{q}:lease")
	short := worker(t, s, quickReap, drivers.QueueOptions{Lease: 100 * time.Millisecond})
	for end := time.Now().Add(30 * time.Second); c.Exists(t.Context(), "guesthand:{q}:lease").Val() == 0; {
		if time.Now().After(end) {
			t.Fatal("the lease's entry is not there again")
		}
		time.Sleep(10 * time.Millisecond)
	}
	empty(t, short, time.Second)
	settle(t, long, drivers.Ack, d...)
}

// The list of waiting messages is lost, but the messages are not.
func TestOrphanWaiting(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	q := worker(t, s, quickReap, drivers.QueueOptions{Lease: queuetest.ShortLease})
	send(t, q, drivers.Message{ID: "1"}, drivers.Message{ID: "2"}, drivers.Message{ID: "later", NotBefore: time.Now().Add(time.Hour)})
	raw(t, client(t, s), "del", "guesthand:{q}:ready")
	ds := receive(t, q, 2)
	for _, d := range ds {
		if d.Carry.Tally != stall(0) {
			t.Errorf("%s counts %+v", d.ID, d.Carry.Tally)
		}
	}
	settle(t, q, drivers.Ack, ds...)
	empty(t, q, queuetest.ShortLease+time.Second) // the delayed message is not an orphan
	hasCounts(t, q, drivers.Counts{Depth: 1, Delayed: 1})
}

// hibiken/asynq#1015: a crash of the worker counted as a failed attempt.
func TestCrashIsNoFailure(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	dying := open(t, s, redisdriver.Options{})
	lost := openQueue(t, dying, drivers.QueueOptions{Lease: 300 * time.Millisecond})
	send(t, lost, drivers.Message{ID: "m"})
	receive(t, lost, 1)
	dying.Abandon()
	q := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{})
	if d := receive(t, q, 1)[0]; d.Carry.Tally != stall(1) {
		t.Errorf("tally %+v after a crash, want one stall", d.Carry.Tally)
	}
}

// failover starts a primary and its replica, with a proxy between them.
func failover(t *testing.T) (primary, replica *redistest.Server, between *servertest.Proxy) {
	t.Helper()
	primary = redistest.Start(t, "repl-diskless-sync-delay 0")
	between = servertest.Through(t, primary.URL)
	host, port, err := net.SplitHostPort(strings.TrimSuffix(strings.TrimPrefix(between.URL, "redis://"), "/0"))
	if err != nil {
		t.Fatal(err)
	}
	replica = redistest.Start(t, fmt.Sprintf("replicaof %s %s", host, port))
	return primary, replica, between
}

// caughtUp waits until the replica has all data of the primary.
func caughtUp(t *testing.T, primary *redis.Client) {
	t.Helper()
	eventually(t, "the replica follows", func() bool {
		raw(t, primary, "incr", "caught-up") // newer servers wait only for the writes of this connection
		n, ok := raw(t, primary, "wait", 1, 100).(int64)
		return ok && n == 1
	})
}

func promote(t *testing.T, replica *redistest.Server) {
	t.Helper()
	raw(t, client(t, replica), "replicaof", "no", "one")
}

// hibiken/asynq#55: messages in progress were stuck after a failover.
func TestInFlightAfterFailover(t *testing.T) {
	t.Parallel()
	primary, replica, _ := failover(t)
	dying := open(t, primary, redisdriver.Options{})
	lost := openQueue(t, dying, drivers.QueueOptions{Lease: 2 * time.Second})
	send(t, lost, drivers.Message{ID: "held"}, drivers.Message{ID: "waiting"})
	receive(t, lost, 1)
	caughtUp(t, client(t, primary))
	dying.Abandon()
	primary.Kill()
	promote(t, replica)

	q := worker(t, replica, redisdriver.Options{}, drivers.QueueOptions{})
	stalls := map[string]int{}
	for _, d := range receive(t, q, 2) {
		stalls[d.ID] = d.Carry.Stalls
		settle(t, q, drivers.Ack, d)
	}
	if stalls["held"] != 1 || stalls["waiting"] != 0 || len(stalls) != 2 {
		t.Errorf("stalls %v", stalls)
	}
	hasCounts(t, q, drivers.Counts{})
}

// redis/redis#5433: a message that was finished but not replicated comes back after a failover. It
// runs twice, but is not lost. The old worker's late settlement is refused.
func TestFinishedReturnsAfterFailover(t *testing.T) {
	t.Parallel()
	primary, replica, between := failover(t)
	caughtUp(t, client(t, primary)) // the first copy takes long, so it comes before the lease
	d1 := open(t, primary, redisdriver.Options{})
	q1 := openQueue(t, d1, drivers.QueueOptions{Lease: queuetest.ShortLease})
	send(t, q1, drivers.Message{ID: "m"})
	ds := receive(t, q1, 1)
	caughtUp(t, client(t, primary))
	between.HalfOpen()
	settle(t, q1, drivers.Ack, ds...)
	d1.Abandon()
	primary.Kill()
	promote(t, replica)

	q2 := worker(t, replica, redisdriver.Options{}, drivers.QueueOptions{})
	again := receive(t, q2, 1)
	if again[0].ID != "m" || again[0].Carry.Tally != stall(1) {
		t.Errorf("came back as %s with %+v", again[0].ID, again[0].Carry.Tally)
	}
	settle(t, q2, drivers.Ack, again...)
	hasCounts(t, q2, drivers.Counts{})
}

// taskforcesh/bullmq#3183 and #3056: a lock was not renewed, so the job ran twice, and each run
// settled the other's message.
func TestLeaseNotRenewed(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	slow := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{Lease: 300 * time.Millisecond})
	next := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{Lease: time.Minute})
	verdicts := []drivers.Verdict{drivers.Requeue, drivers.Dead, drivers.Reject, drivers.Ack}
	for _, v := range verdicts {
		send(t, slow, drivers.Message{ID: v.String()})
	}
	old := receive(t, slow, len(verdicts))
	now := receive(t, next, len(verdicts))
	for i, v := range verdicts {
		if err := slow.Renew(t.Context(), old[i:])[0]; !errors.Is(err, drivers.ErrLeaseLost) {
			t.Errorf("renewal of a lost lease: %v", err)
		}
		st := drivers.Settlement{Delivery: old[i], Verdict: v, Death: &drivers.Death{}}
		if err := slow.Settle(t.Context(), []drivers.Settlement{st})[0]; !errors.Is(err, drivers.ErrLeaseLost) {
			t.Errorf("%s under a lost lease: %v", v, err)
		}
	}
	hasCounts(t, next, drivers.Counts{Depth: len(verdicts), InFlight: len(verdicts)})
	settle(t, next, drivers.Ack, now...)
	hasCounts(t, next, drivers.Counts{})
}

// A stall is reported once. If the message is then given back, the stall stays in the tally but is
// not reported again.
func TestStallGivenBack(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	dying := open(t, s, redisdriver.Options{})
	lost := openQueue(t, dying, drivers.QueueOptions{Lease: 300 * time.Millisecond})
	send(t, lost, drivers.Message{ID: "m"})
	receive(t, lost, 1)
	dying.Abandon()
	for stalled := 1; stalled >= 0; stalled-- {
		d := open(t, s, redisdriver.Options{})
		m := receive(t, openQueue(t, d, drivers.QueueOptions{}), 1)[0]
		if m.Carry.Tally != stall(1) || m.Stalled != stalled {
			t.Errorf("tally %+v, stalled %d, want %d", m.Carry.Tally, m.Stalled, stalled)
		}
		closeAll(t, d)
	}
}

// celery/kombu#337 and celery/celery#5935: a message was delivered again after a timeout, although
// its worker was alive.
func TestRunsLongerThanItsLease(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	const lease = queuetest.ShortLease
	a := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{Lease: lease})
	b := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{Lease: lease})
	send(t, a, drivers.Message{ID: "m"})
	ds := receive(t, a, 1)
	for end := time.Now().Add(2 * lease); time.Now().Before(end); {
		empty(t, b, lease/5)
		if err := a.Renew(t.Context(), ds)[0]; err != nil {
			t.Fatal(err)
		}
	}
	settle(t, a, drivers.Ack, ds...)
}

// redis/go-redis#2963 and redis/redis#12998: a blocking read on an idle connection ended with a
// timeout, or never. This server drops idle connections.
func TestIdleReceive(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "timeout 1")
	for name, o := range map[string]redisdriver.Options{"subscribed": {}, "polling": {NoWake: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := worker(t, s, o, drivers.QueueOptions{Name: name})
			empty(t, q, 2500*time.Millisecond)
			send(t, q, drivers.Message{ID: "m"})
			settle(t, q, drivers.Ack, receive(t, q, 1)...)
		})
	}
}

// sidekiq/sidekiq#4633, #3196 and #5540: a message that kills its worker was retried for ever, and
// orphans were only found at the next start. Here several workers die one after the other. The next
// one receives the message with every stall counted.
func TestPoison(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	sender := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{SendOnly: true})
	send(t, sender, drivers.Message{ID: "poison"})
	for n := range 5 {
		dying := open(t, s, redisdriver.Options{})
		q := openQueue(t, dying, drivers.QueueOptions{Lease: 200 * time.Millisecond})
		if d := receive(t, q, 1)[0]; d.Carry.Tally != stall(n) || d.Held != (n > 0) {
			t.Errorf("delivery %d: %+v, held %t", n+1, d.Carry.Tally, d.Held)
		}
		dying.Abandon()
	}
	q := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{})
	d := receive(t, q, 1)
	if d[0].Carry.Tally != stall(5) {
		t.Errorf("tally %+v", d[0].Carry.Tally)
	}
	settle(t, q, drivers.Dead, d...)
	hasCounts(t, q, drivers.Counts{Dead: 1})
}

// The server handed out messages, but its answer was lost. The repeated request returns the same
// messages, without a stall.
func TestLostAnswerOfReceive(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	p := servertest.Through(t, s.URL)
	q := worker(t, s, redisdriver.Options{URL: p.URL + keepIdle, NoWake: true}, drivers.QueueOptions{Lease: time.Hour})
	watch := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{SendOnly: true})
	send(t, watch, drivers.Message{ID: "1"}, drivers.Message{ID: "2"}, drivers.Message{ID: "3"})
	p.LoseAnswers()
	handed := make(chan struct{})
	go func() {
		defer close(handed)
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		for c, err := watch.Counts(ctx); err == nil && c.InFlight < 2; c, err = watch.Counts(ctx) {
		}
		p.Cut()
	}()
	ds := receive(t, q, 2)
	<-handed
	if ds[0].ID != "1" || ds[1].ID != "2" || ds[0].Stalled+ds[1].Stalled != 0 || ds[0].Redelivered {
		t.Errorf("received %s and %s, stalled %d and %d, redelivered %t", ds[0].ID, ds[1].ID, ds[0].Stalled, ds[1].Stalled, ds[0].Redelivered)
	}
	hasCounts(t, watch, drivers.Counts{Depth: 3, InFlight: 2})
	settle(t, q, drivers.Ack, ds...)
}

// The repeated request is refused for a while, as after a restart while the server loads its files.
// It still returns the messages of the first one.
func TestLostAnswerThenRefusal(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := client(t, s)
	p := servertest.Through(t, s.URL)
	q := worker(t, s, redisdriver.Options{URL: p.URL + keepIdle, NoWake: true}, drivers.QueueOptions{Lease: time.Hour})
	send(t, worker(t, s, redisdriver.Options{}, drivers.QueueOptions{SendOnly: true}), drivers.Message{ID: "m"})
	p.LoseAnswers()
	queuetest.NothingUntil(t, q, "a lost answer", func() bool {
		return raw(t, c, "zcard", "guesthand:{q}:lease") == int64(1)
	})
	raw(t, c, "config", "set", "min-replicas-to-write", 1)
	p.Cut()
	queuetest.NothingUntil(t, q, "a refusal", func() bool {
		return strings.Contains(fmt.Sprint(raw(t, c, "info", "errorstats")), "NOREPLICAS")
	})
	raw(t, c, "config", "set", "min-replicas-to-write", 0)
	d := receive(t, q, 1)
	if d[0].ID != "m" || d[0].Stalled != 0 {
		t.Errorf("received %s, stalled %d", d[0].ID, d[0].Stalled)
	}
	settle(t, q, drivers.Ack, d...)
}

// Messages whose answer was lost are given back when the queue closes.
func TestLostAnswerOfReceiveThenClose(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	p := servertest.Through(t, s.URL)
	d := open(t, s, redisdriver.Options{URL: p.URL + keepIdle, NoWake: true})
	q := openQueue(t, d, drivers.QueueOptions{Lease: time.Hour})
	other := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{})
	send(t, other, drivers.Message{ID: "1"}, drivers.Message{ID: "2"})
	c := client(t, s)
	p.LoseAnswers()
	queuetest.NothingUntil(t, q, "a lost answer", func() bool {
		return raw(t, c, "zcard", "guesthand:{q}:lease") == int64(2)
	})
	p.Cut()
	closeAll(t, d)
	for i, m := range receive(t, other, 2) {
		if m.ID != fmt.Sprint(i+1) || m.Carry.Tally != stall(0) || m.Stalled != 0 {
			t.Errorf("message %d: %s, %+v", i, m.ID, m.Carry.Tally)
		}
		settle(t, other, drivers.Ack, m)
	}
}

// Each settlement is carried out and repeated, because its answer was lost.
func TestLostAnswerOfSettle(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	p := servertest.Through(t, s.URL)
	q := worker(t, s, redisdriver.Options{URL: p.URL + keepIdle, NoWake: true, AnswerTimeout: queuetest.ShortTimeout},
		drivers.QueueOptions{Lease: time.Hour})
	watch := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{})
	send(t, q, drivers.Message{ID: "ack"}, drivers.Message{ID: "reject"}, drivers.Message{ID: "dead"}, drivers.Message{ID: "requeue"}, drivers.Message{ID: "delay"})
	ds := receive(t, q, 5)
	failed := drivers.Carry{Tally: drivers.Tally{Failures: 1}}
	ss := []drivers.Settlement{
		{Delivery: ds[0], Verdict: drivers.Ack}, {Delivery: ds[1], Verdict: drivers.Reject},
		{Delivery: ds[2], Verdict: drivers.Dead, Death: &drivers.Death{Reason: "because"}},
		{Delivery: ds[3], Verdict: drivers.Requeue, Carry: failed}, {Delivery: ds[4], Verdict: drivers.Requeue, Delay: time.Hour, Carry: failed},
	}
	p.LoseAnswers()
	for i, err := range q.Settle(t.Context(), ss) {
		if err == nil || errors.Is(err, drivers.ErrLeaseLost) {
			t.Errorf("%s without an answer: %v", ds[i].ID, err)
		}
	}
	p.Cut()
	want := drivers.Counts{Depth: 2, Delayed: 1, Dead: 1}
	hasCounts(t, watch, want)
	again := receive(t, watch, 1) // delivered again
	if again[0].ID != "requeue" || again[0].Carry.Tally != failed.Tally {
		t.Errorf("%s came with %+v", again[0].ID, again[0].Carry.Tally)
	}
	for i, err := range q.Settle(t.Context(), ss) {
		if err != nil {
			t.Errorf("%s repeated: %v", ds[i].ID, err)
		}
	}
	want.InFlight = 1
	hasCounts(t, watch, want)
	settle(t, watch, drivers.Ack, again...)
}

// Every connection silently loses its packets. Receive, Renew and Settle continue on new
// connections, long before the lease ends.
func TestHalfOpen(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	p := servertest.Through(t, s.URL)
	q := worker(t, s, redisdriver.Options{URL: p.URL + keepIdle, AnswerTimeout: queuetest.ShortTimeout},
		drivers.QueueOptions{Lease: time.Minute})
	other := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{})
	send(t, other, drivers.Message{ID: "1"}, drivers.Message{ID: "2"})
	ds := receive(t, q, 2)
	p.HalfOpen()
	eventually(t, "renewed over a new connection", func() bool {
		return errors.Join(q.Renew(t.Context(), ds)...) == nil
	})
	p.HalfOpen()
	send(t, other, drivers.Message{ID: "3"})
	third := receive(t, q, 1)
	p.HalfOpen()
	eventually(t, "settled over a new connection", func() bool {
		return q.Settle(t.Context(), []drivers.Settlement{{Delivery: ds[0], Verdict: drivers.Ack}})[0] == nil
	})
	settle(t, q, drivers.Ack, ds[1], third[0])
	hasCounts(t, other, drivers.Counts{})
}

// If many idle connections silently lose their packets, they are closed together, and not one after
// the other with a timeout for each.
func TestHalfOpenPool(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	p := servertest.Through(t, s.URL)
	const patience = queuetest.ShortTimeout
	q := worker(t, s, redisdriver.Options{URL: p.URL + keepIdle, AnswerTimeout: patience, ReapEvery: time.Hour},
		drivers.QueueOptions{})
	s.Pause() // so that each of these needs its own connection
	var wg sync.WaitGroup
	for range 30 {
		wg.Go(func() { _, _ = q.Counts(t.Context()) })
	}
	time.AfterFunc(patience/5, s.Resume)
	wg.Wait()
	p.HalfOpen()
	begun := time.Now()
	eventually(t, "answers again", func() bool {
		_, err := q.Counts(t.Context())
		return err == nil
	})
	if took := time.Since(begun); took > 10*patience {
		t.Errorf("answers again after %s, an answer may take %s", took, patience)
	}
}

// The server forgets the scripts, after a restart or SCRIPT FLUSH.
func TestScriptsForgotten(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := client(t, s)
	q := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{})
	for _, id := range []string{"1", "2"} {
		raw(t, c, "script", "flush")
		send(t, q, drivers.Message{ID: id})
		raw(t, c, "script", "flush")
		ds := receive(t, q, 1)
		raw(t, c, "script", "flush")
		settle(t, q, drivers.Ack, ds...)
	}
	hasCounts(t, q, drivers.Counts{})
}

// The whole server pauses for a while, as during a long fork.
func TestPausedServer(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	q := worker(t, s, redisdriver.Options{AnswerTimeout: queuetest.ShortTimeout}, drivers.QueueOptions{Lease: time.Hour})
	send(t, q, drivers.Message{ID: "1"})
	s.Pause()
	ctx, cancel := context.WithTimeout(t.Context(), queuetest.ShortTimeout+time.Second)
	defer cancel()
	if ds, err := q.Receive(ctx, 1); err == nil {
		t.Errorf("received %d from a server that stands still", len(ds))
	}
	s.Resume()
	d := receive(t, q, 1)
	if d[0].Carry.Tally != stall(0) || d[0].Stalled != 0 {
		t.Errorf("came with %+v", d[0].Carry.Tally)
	}
	eventually(t, "settled", func() bool {
		return q.Settle(t.Context(), []drivers.Settlement{{Delivery: d[0], Verdict: drivers.Ack}})[0] == nil
	})
}

// A send that fails halfway does not leave its key behind. The next try would be dropped as a duplicate.
func TestFailedSendLeavesNoKey(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	q := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{})
	c := client(t, s)
	ms := []drivers.Message{{ID: "m", Job: "job", Key: "k"}}
	raw(t, c, "set", "guesthand:{q}:seq", "not a number")
	if q.Send(t.Context(), ms)[0].Err == nil {
		t.Fatal("the send did not fail")
	}
	raw(t, c, "del", "guesthand:{q}:seq")
	if sent := q.Send(t.Context(), ms)[0]; sent.Err != nil || sent.Duplicate {
		t.Fatalf("second try: %+v", sent)
	}
	settle(t, q, drivers.Ack, receive(t, q, 1)...)
}
