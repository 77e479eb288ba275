package embeddeddriver_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// listening opens a broker that producers can connect to, and a queue.
func listening(t *testing.T, o embeddeddriver.Options) (*embeddeddriver.Driver, drivers.Queue) {
	t.Helper()
	o.Dir, o.Listen = t.TempDir(), "127.0.0.1:0"
	d, err := embeddeddriver.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeAll(t, d) })
	q, err := d.OpenQueue(t.Context(), queueOptions())
	if err != nil {
		t.Fatal(err)
	}
	return d, q
}

// connect logs in as a producer with an inbox prefix of its own.
func connect(t *testing.T, d *embeddeddriver.Driver, o ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect("nats://"+d.Addr(),
		append(o, nats.Timeout(queuetest.Patience),
			nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// speak opens a connection that sends lines, and reads only when told to.
func speak(t *testing.T, d *embeddeddriver.Driver, lines ...string) *bufio.Reader {
	t.Helper()
	return speakAs(t, d, `CONNECT {"verbose":false,"pedantic":false,"headers":true}`, lines...)
}

// speakAs is speak with a login.
func speakAs(t *testing.T, d *embeddeddriver.Driver, login string, lines ...string) *bufio.Reader {
	t.Helper()
	c, err := net.Dial("tcp", d.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // the server may have closed it
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	lines = append([]string{login}, lines...)
	if _, err := io.WriteString(c, strings.Join(lines, "\r\n")+"\r\n"); err != nil {
		t.Fatal(err)
	}
	return bufio.NewReader(c)
}

func answer(t *testing.T, q drivers.Queue, to string, payload []byte) {
	t.Helper()
	err := q.(drivers.Replier).Reply(t.Context(), &drivers.Delivery{ID: "a", ReplyTo: to},
		drivers.Reply{Outcome: "success", Payload: payload})
	if err != nil {
		t.Fatal(err)
	}
}

// A client that subscribes and does not read is disconnected. The host and the other clients are not affected.
func TestSlowProducer(t *testing.T) {
	var log queuetest.Log
	d, q := listening(t, embeddeddriver.Options{Logger: log.Logger()})
	slow := speak(t, d, "SUB _INBOX.slow 1", "PING")
	for line := ""; line != "PONG\r\n"; {
		var err error
		if line, err = slow.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
	}
	nc := connect(t, d)
	inbox, err := nc.SubscribeSync(nats.NewInbox())
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	for range 80 {
		answer(t, q, "_INBOX.slow", make([]byte, 1<<20))
	}
	answer(t, q, inbox.Subject, []byte("done"))
	if m, err := inbox.NextMsg(queuetest.Patience); err != nil || string(m.Data) != "done" {
		t.Errorf("the other client got %v, %v", m, err)
	}
	// The answers may still be in the server. If the client began to read now, it would keep up.
	queuetest.Eventually(t, "one client is left", func() bool { return d.Producers() == 1 })
	if !strings.Contains(log.String(), "reads too slowly") && time.Since(began) < embeddeddriver.RelayPatience {
		t.Errorf("the log does not say why:\n%s", &log)
	}
	if n, err := io.Copy(io.Discard, slow); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the slow client was not disconnected, and read %d bytes", n)
	}
}

// One answer costs the host a few copies of it at most, however many subscriptions match.
func TestAnswerIsNotMultiplied(t *testing.T) {
	t.Parallel()
	d, q := listening(t, embeddeddriver.Options{})
	nc := connect(t, d)
	own := nc.NewInbox()
	inbox, got := own+".1.2", make(chan *nats.Msg, 100)
	for _, subject := range []string{inbox, inbox, own + ".>", own + ".*.2", own + ".1.*"} {
		if _, err := nc.ChanSubscribe(subject, got); err != nil {
			t.Fatal(err)
		}
	}
	flush := func() {
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	flush()
	answer(t, q, inbox, []byte("a"))
	queuetest.Eventually(t, "the answer", func() bool { return len(got) > 0 })
	flush()
	if len(got) != 1 {
		t.Errorf("one client got %d copies", len(got))
	}
	for range 4 {
		other := connect(t, d)
		if _, err := other.ChanSubscribe(inbox, got); err != nil {
			t.Fatal(err)
		}
		if err := other.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	err := q.(drivers.Replier).Reply(t.Context(), &drivers.Delivery{ID: "a", ReplyTo: inbox}, drivers.Reply{Outcome: "success"})
	if !errors.Is(err, drivers.ErrInvalid) || !strings.Contains(err.Error(), "more than 4 clients read that inbox") {
		t.Errorf("an inbox that 5 clients read: %v", err)
	}
}

// A client can read its own inbox, and no answers to others.
func TestProducersReadTheirOwnInbox(t *testing.T) {
	t.Parallel()
	d, q := listening(t, embeddeddriver.Options{})
	spy := speak(t, d, "SUB > 1", "sub\t_INBOX.> 2", "SUB _INBOX.* 3", "SUB  _INBOX.*.* 4", "SUB *.> 5",
		"SUB _INBOX 6", "PING")
	nc := connect(t, d)
	inbox, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		t.Fatal(err)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	m := nats.NewMsg("guesthand.q.job")
	m.Header.Set(abi.HeaderReplyTo, inbox.Subject)
	m.Data = []byte("SUB _INBOX.> 9\r\n")
	if _, err := js.PublishMsg(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	if _, err := nc.Request("guesthand.q.job", []byte("plain"), queuetest.Patience); err != nil {
		t.Fatal(err)
	}
	ds := receive(t, q, 2)
	if string(ds[0].Payload) != string(m.Data) || string(ds[1].Payload) != "plain" {
		t.Errorf("received %q and %q", ds[0].Payload, ds[1].Payload)
	}
	answer(t, q, ds[0].ReplyTo, []byte("secret"))
	if a, err := inbox.NextMsg(queuetest.Patience); err != nil || string(a.Data) != "secret" {
		t.Errorf("answered %v, %v", a, err)
	}
	refused := 0
	for line := ""; line != "PONG\r\n"; {
		if line, err = spy.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(line, "-ERR 'Permissions Violation for Subscription") {
			refused++
		}
	}
	if refused != 6 {
		t.Errorf("%d subscriptions were refused, want 6", refused)
	}
}

// The server remembers the ids of messages to recognise duplicates. Long ones would fill its memory.
func TestLongMessageIDsAreRefused(t *testing.T) {
	t.Parallel()
	d, q := listening(t, embeddeddriver.Options{})
	publish := func(header, id string) string {
		headers := "NATS/1.0\r\nX-Nats-Msg-Id: a\r\n" + header + ": " + id + "\r\n\r\n"
		size := len(headers)
		return fmt.Sprintf("HPUB guesthand.q.job %d %d\r\n%sbody", size, size+len("body"), headers)
	}
	c := speak(t, d, publish("Nats-Msg-Id", strings.Repeat("i", 256)), publish("Nats-Msg-Id", strings.Repeat("i", 255)),
		publish("Other", strings.Repeat("i", 30_000)), "PING")
	refused := 0
	for line := ""; line != "PONG\r\n"; {
		var err error
		if line, err = c.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(line, "Nats-Msg-Id-too-long") {
			refused++
		}
	}
	if refused != 1 {
		t.Errorf("%d messages were refused, want 1", refused)
	}
	queuetest.Eventually(t, "the others to be stored", func() bool {
		n, err := q.Counts(t.Context())
		return err == nil && n.Depth == 2
	})
}

// A client that speaks another protocol is disconnected.
func TestProducerOfAnotherProtocol(t *testing.T) {
	t.Parallel()
	d, _ := listening(t, embeddeddriver.Options{})
	for _, line := range []string{"GET / HTTP/1.1", "", "PUB guesthand.q.job -1", "PUB",
		"HPUB 12 12", "HPUB guesthand.q.job 2000000 2000000", "MSG _INBOX.a 1 0",
		strings.Repeat("x", 100<<10)} {
		if _, err := io.Copy(io.Discard, speak(t, d, line)); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%.30q keeps the connection", line)
		}
	}
}

// A client's mistakes are not logged as errors of the host, and many of them do not fill the log.
func TestProducersCannotFillTheLog(t *testing.T) {
	t.Parallel()
	var log queuetest.Log
	d, _ := listening(t, embeddeddriver.Options{Logger: log.Logger(), User: "me", Password: "secret"})
	for range 30 {
		if nc, err := nats.Connect("nats://"+d.Addr(), nats.UserInfo("me", "wrong")); err == nil {
			nc.Close()
			t.Fatal("a wrong password was taken")
		}
	}
	nc := connect(t, d, nats.UserInfo("me", "secret"))
	for i := range 3000 {
		if err := nc.Publish(fmt.Sprint("billing.", i), nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Flush(); err != nil && !errors.Is(err, nats.ErrPermissionViolation) {
		t.Fatal(err)
	}
	text := log.String()
	if n := strings.Count(text, "\n"); n > 100 || strings.Contains(text, "level=ERROR") ||
		!strings.Contains(text, "127.0.0.1:") {
		t.Errorf("%d lines:\n%.2000s", n, text)
	}
}
