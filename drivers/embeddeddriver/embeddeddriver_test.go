package embeddeddriver_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

func TestStoreIsLocked(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d, _ := openStore(t, dir)
	_, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: dir})
	want := fmt.Sprintf("store %s is in use by process %d; ", dir, os.Getpid())
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
	opened := make(chan error, 1)
	go func() {
		d, err := embeddeddriver.Open(context.WithoutCancel(t.Context()),
			embeddeddriver.Options{Dir: dir, LockWait: time.Minute})
		if err == nil {
			err = d.Close(context.WithoutCancel(t.Context()))
		}
		opened <- err
	}()
	select {
	case err := <-opened:
		t.Fatalf("opened while locked: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	closeAll(t, d)
	if err := <-opened; err != nil {
		t.Errorf("waiting for the lock: %v", err)
	}
}

// On a busy machine, the host may need some seconds to log in to its own server.
func TestSlowLogin(t *testing.T) {
	t.Parallel()
	d, _ := openStore(t, t.TempDir())
	defer closeAll(t, d)
	c, err := d.Dial()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.SetReadDeadline(time.Now().Add(3 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if said, err := io.ReadAll(c); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the server ended the connection: %q, %v", said, err)
	}
}

func TestUnusableStore(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		o    embeddeddriver.Options
		want string
	}{
		{embeddeddriver.Options{}, "set dir"},
		{embeddeddriver.Options{Dir: file}, file},
		{embeddeddriver.Options{Dir: t.TempDir(), Listen: "nowhere"}, "listen"},
		{embeddeddriver.Options{Dir: t.TempDir(), Listen: "127.0.0.1:x"}, "valid port"},
		// The directory is unusable, so that nothing listens on all addresses even if the check is broken.
		{embeddeddriver.Options{Dir: file, Listen: "0.0.0.0:0"}, "user and password"},
		{embeddeddriver.Options{Dir: file, Listen: ":0"}, "user and password"},
		{embeddeddriver.Options{Dir: t.TempDir(), Listen: "127.0.0.1:0", User: "u"}, "go together"},
	} {
		d, err := embeddeddriver.Open(t.Context(), c.o)
		if err == nil {
			closeAll(t, d)
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v, want %q", c.o, err, c.want)
		}
	}
}

// noLeaks waits until all new goroutines have ended.
func noLeaks(t *testing.T, old goleak.Option) {
	t.Helper()
	queuetest.Until(t, func() error { return goleak.Find(old) })
}

// TestFailedOpenUnlocks: a failed Open leaves nothing locked.
func TestFailedOpenUnlocks(t *testing.T) {
	defer noLeaks(t, goleak.IgnoreCurrent())
	dir := t.TempDir()
	taken := openListening(t, t.TempDir(), "", "")
	if _, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: dir, Listen: taken.Addr()}); err == nil {
		t.Fatal("opened on an address that is taken")
	}
	closeAll(t, taken)
	d, _ := openStore(t, dir)
	closeAll(t, d)
}

func openListening(t *testing.T, dir, user, password string) *embeddeddriver.Driver {
	t.Helper()
	d, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: dir, Listen: "127.0.0.1:0", User: user,
		Password: password})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeAll(t, d) })
	return d
}

// TestProducersOnlyPublish: a producer can send work and read the answers, and nothing else.
func TestProducersOnlyPublish(t *testing.T) {
	t.Parallel()
	for _, user := range []string{"", "me"} {
		t.Run("user="+user, func(t *testing.T) {
			password := strings.Repeat("secret", len(user))
			d := openListening(t, t.TempDir(), user, password)
			q, err := d.OpenQueue(t.Context(), queueOptions())
			if err != nil {
				t.Fatal(err)
			}
			nc, err := nats.Connect("nats://"+d.Addr(), nats.UserInfo(user, password), nats.Timeout(queuetest.Patience),
				nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})) // errors about forbidden subjects
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(nc.Close)
			publishes(t, nc, q)
			mischief(t, nc, q)
		})
	}
}

func publishes(t *testing.T, nc *nats.Conn, q drivers.Queue) {
	t.Helper()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	m := &nats.Msg{Subject: "guesthand.q.resize", Data: []byte("payload"),
		Header: nats.Header{"X-A": {"a"}, "Nats-Msg-Id": {"1"}}}
	for range 2 {
		if a, err := js.PublishMsg(t.Context(), m); err != nil || a.Stream != "guesthand_q" {
			t.Fatalf("publish: %+v, %v", a, err)
		}
	}
	got := receive(t, q, 1)[0]
	if got.Job != "resize" || string(got.Payload) != "payload" || got.Headers["X-A"][0] != "a" {
		t.Errorf("received %+v", got)
	}
	settle(t, q, drivers.Dead, got)
}

// mischief tries everything that a producer may not do, and checks that it has no effect.
func mischief(t *testing.T, nc *nats.Conn, q drivers.Queue) {
	t.Helper()
	read := make(chan *nats.Msg, 100)
	for _, subject := range []string{">", "guesthand.>", "guesthand.q.>", "_HOST.>", "$JS.>", "$KV.>",
		"_INBOX.>", "$SYS.>"} {
		if _, err := nc.ChanSubscribe(subject, read); err != nil {
			t.Fatal(err)
		}
	}
	for _, subject := range []string{
		"$JS.API.STREAM.PURGE.guesthand_q", "$JS.API.STREAM.DELETE.guesthand_q", "$JS.API.STREAM.NAMES", "$JS.API.INFO",
		"$JS.API.CONSUMER.MSG.NEXT.guesthand_q.guesthand", "$KV.guesthand-tally_q.guesthand.birth",
		"guesthand.dead.q.1.1", "$JS.ACK.guesthand_q.guesthand.1.2.2.1.0",
	} {
		if m, err := nc.Request(subject, []byte("{}"), 100*time.Millisecond); err == nil {
			t.Errorf("%s was answered: %s", subject, m.Data)
		}
		// An answer must not become a request.
		reply := &nats.Msg{Subject: "guesthand.q.job", Reply: subject, Data: []byte("work")}
		if err := nc.PublishMsg(reply); err != nil {
			t.Fatal(err)
		}
	}
	rollup := &nats.Msg{Subject: "guesthand.q.job", Data: []byte("work"), Header: nats.Header{"Nats-Rollup": {"all"}}}
	if err := nc.PublishMsg(rollup); err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil && !errors.Is(err, nats.ErrPermissionViolation) {
		t.Fatal(err)
	}
	// A producer cannot see a message that the host sends and reads meanwhile.
	send(t, q, drivers.Message{ID: "secret", Job: "job", Payload: []byte("secret")})
	for found := false; !found; {
		m := receive(t, q, 1)[0]
		found = m.ID == "secret"
		settle(t, q, drivers.Ack, m)
	}
	c, err := q.Counts(t.Context())
	if err != nil || c.Dead != 1 {
		t.Errorf("counts %+v, %v: the dead letter is gone, or there are more", c, err)
	}
	for {
		select {
		case m := <-read:
			if strings.Contains(string(m.Data), "secret") || !strings.HasPrefix(m.Subject, "_INBOX.") {
				t.Errorf("read %s: %s", m.Subject, m.Data)
			}
			continue
		case <-time.After(200 * time.Millisecond):
		}
		return
	}
}

// TestLargest: the largest message that the host accepts can be stored, and so can its dead letter.
func TestLargest(t *testing.T) {
	_, q := openStore(t, t.TempDir())
	if got := q.Info().MaxPayload; got < 8<<20 {
		t.Fatalf("MaxPayload %d", got)
	}
	payload := bytes.Repeat([]byte("0123456789abcdef"), 8<<20/16)
	send(t, q, drivers.Message{ID: "big", Job: "job", Payload: payload})
	settle(t, q, drivers.Requeue, receive(t, q, 1)...)
	settle(t, q, drivers.Dead, receive(t, q, 1)...)
	dl := q.(drivers.DeadLetters)
	dead, err := dl.GetDead(t.Context(), "big")
	if err != nil || len(dead) != 1 || !bytes.Equal(dead[0].Payload, payload) {
		t.Fatalf("%d dead letters, %v", len(dead), err)
	}
	if err := dl.ReplayDead(t.Context(), dead[0].Entry); err != nil {
		t.Fatal(err)
	}
	if d := receive(t, q, 1)[0]; !bytes.Equal(d.Payload, payload) {
		t.Errorf("replayed %d bytes", len(d.Payload))
	}
}

// TestLargeBacklogs: the server does not close the host's own connection when many queues ask for large messages.
func TestLargeBacklogs(t *testing.T) {
	d, _ := openStore(t, t.TempDir())
	payload := make([]byte, 8<<20)
	var qs []drivers.Queue
	for i := range 12 {
		q, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: fmt.Sprint("q", i), Create: true})
		if err != nil {
			t.Fatal(err)
		}
		send(t, q, drivers.Message{Job: "job", Payload: payload}, drivers.Message{Job: "job", Payload: payload})
		qs = append(qs, q)
	}
	var wg sync.WaitGroup
	for _, q := range qs {
		wg.Go(func() {
			for _, m := range receive(t, q, 2) {
				if m.Carry.Stalls > 0 {
					t.Errorf("came with %+v", m.Carry.Tally)
				}
				settle(t, q, drivers.Ack, m)
			}
		})
	}
	wg.Wait()
}

// TestCleanReopen: after an orderly end there is nothing to recover. Runs that were given back are not stalls.
func TestCleanReopen(t *testing.T) {
	defer noLeaks(t, goleak.IgnoreCurrent())
	dir := t.TempDir()
	d, q := openStore(t, dir)
	for i := range 10 {
		send(t, q, drivers.Message{ID: fmt.Sprint(i), Job: "job"})
	}
	for range 3 {
		for _, m := range receive(t, q, 10) {
			if m.Carry.Attempt() != 1 || m.Stalled != 0 {
				t.Errorf("%s: %+v, stalled %d", m.ID, m.Carry.Tally, m.Stalled)
			}
			q.(drivers.StartRecorder).RecordStart(m)
		}
		closeAll(t, d)
		d, q = openStore(t, dir)
	}
	closeAll(t, d)
}

// TestRecordStartIsCheap: RecordStart is called for every run.
func TestRecordStartIsCheap(t *testing.T) {
	_, q := openStore(t, t.TempDir())
	send(t, q, drivers.Message{Job: "job"})
	m := receive(t, q, 1)[0]
	if n := testing.AllocsPerRun(100, func() { q.(drivers.StartRecorder).RecordStart(m) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// TestLeaseLowered: after a restart with a shorter lease both the server and the host use it.
func TestLeaseLowered(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, lease := range []time.Duration{time.Hour, 2 * time.Second} {
		d, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: dir})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { closeAll(t, d) })
		q, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true, Lease: lease})
		if err != nil {
			t.Fatal(err)
		}
		if i := q.Info(); i.Lease != lease || len(i.Findings) > 0 {
			t.Errorf("lease %s: %+v", lease, i)
		}
		if lease < time.Hour {
			send(t, q, drivers.Message{ID: "a", Job: "job"})
			receive(t, q, 1)
			if again := receive(t, q, 1)[0]; again.ID != "a" || !again.Redelivered {
				t.Errorf("not renewed, and then received %+v", again)
			}
		}
		closeAll(t, d)
	}
}

// TestLeaseRaised: a restart with a longer lease does not delay the messages that wait.
func TestLeaseRaised(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var due time.Time
	for _, lease := range []time.Duration{10 * time.Second, time.Hour} {
		d, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: dir})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { closeAll(t, d) })
		q, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true, Lease: lease})
		if err != nil {
			t.Fatal(err)
		}
		if due.IsZero() {
			send(t, q, drivers.Message{ID: "delayed", Job: "job"}, drivers.Message{ID: "held", Job: "job"})
			due = time.Now().Add(3 * time.Second)
			if err := q.Settle(t.Context(), []drivers.Settlement{{Delivery: receive(t, q, 2)[0],
				Verdict: drivers.Requeue, Delay: time.Until(due)}})[0]; err != nil {
				t.Fatal(err)
			}
			closeAll(t, d)
			continue
		}
		for range 2 { // in any order, because the restart may take longer than the delay
			got := receive(t, q, 1)[0]
			if got.Carry.Attempt() != 1 {
				t.Errorf("%s came with %+v", got.ID, got.Carry.Tally)
			}
			if got.ID == "delayed" && time.Until(due) > queuetest.ClockSlack {
				t.Error("the delayed message came early")
			}
		}
	}
}

// TestInFlight: a message that is due again counts as in flight only after its delivery.
func TestInFlight(t *testing.T) {
	t.Parallel()
	_, q := openStore(t, t.TempDir())
	for i := range 20 {
		send(t, q, drivers.Message{ID: fmt.Sprint(i), Job: "job"})
	}
	ds := receive(t, q, 20)
	settle(t, q, drivers.Requeue, ds[3:]...) // without a delay
	if c, err := q.Counts(t.Context()); err != nil || c.InFlight != 3 || c.Depth != 20 || c.Delayed != 0 {
		t.Errorf("%+v, %v; want 3 of 20 in flight", c, err)
	}
}
