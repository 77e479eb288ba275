package sending_test

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/trace"

	"github.com/guesthand/guesthand/abi/guest/go/client"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// application uses a client, and fails the test on errors.
type application struct {
	*client.Client
	t   *testing.T
	ctx context.Context
}

func use(t *testing.T, c *client.Client) application {
	ctx, cancel := context.WithTimeout(t.Context(), 5*sitetest.Patience)
	t.Cleanup(cancel)
	return application{c, t, ctx}
}

func connect(t *testing.T, o client.Options) application {
	t.Helper()
	c, err := client.New(o)
	check(t, err)
	return use(t, c)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func (a application) send(queue string, m client.Message) client.Sent {
	a.t.Helper()
	sent, err := a.Send(a.ctx, queue, m)
	check(a.t, err)
	return sent
}

func (a application) gets(sent client.Sent, want string) {
	a.t.Helper()
	if got, err := a.Wait(a.ctx, sent, nil); err != nil || string(got) != want {
		a.t.Errorf("Wait() = %q, %v, want %q", got, err, want)
	}
}

func (a application) fails(err error, code client.Code, cause string) {
	a.t.Helper()
	if !errors.Is(err, code) || !strings.Contains(err.Error(), cause) {
		a.t.Errorf("got the error %v, want %s with %q", err, code, cause)
	}
}

func testGoClient(t *testing.T, at servers) {
	a := connect(t, client.Options{URLs: []string{at.foreign + "/away", at.host}, Token: "send", Timeout: sitetest.Patience,
		Trace: func(ctx context.Context, headers map[string]string) {
			propagation.TraceContext{}.Inject(ctx, propagation.MapCarrier(headers))
		}})
	a.testMessages()
	a.testCohorts()
	a.testTree()
	a.testProgress()
	a.testClosingDelay()
	a.testOptions()
	a.testErrors(at)
	a.testTransactions(at.database)
}

func TestGoFake(t *testing.T) {
	fake := client.NewFake()
	a := use(t, fake.Client)
	check(t, errorOf(a.SendTx(a.ctx, nil, "q", client.Message{Job: "mail", Payload: []int{7}, Priority: client.High})))
	check(t, a.Signal(a.ctx, "q", "a/b", "yes"))
	if m := fake.Messages()[0]; m.Queue != "q" || m.Job != "mail" || string(m.Payload) != "[7]" || m.Priority != client.High {
		t.Errorf("Messages() has %+v, want the mail", m)
	}
	if s := fake.Signals()[0]; s.Queue != "q" || s.Name != "a/b" || string(s.Payload) != "yes" {
		t.Errorf("Signals() has %+v, want a/b with yes", s)
	}
	fake.Handle("echo", func(m client.Recorded) (any, error) { return m.Payload, nil })
	fake.Handle("fail", func(client.Recorded) (any, error) { return nil, errors.New("out of tea") })
	a.testMessages()
	a.testCohorts()
	a.testTree()
}

func (a application) testTree() {
	failed, late := a.send("q", client.Message{Job: "fail"}), a.send("q", client.Message{Job: "small", Delay: time.Hour})
	var tree client.Tree
	var err error
	for !tree.Ended {
		tree, err = a.Tree(a.ctx, failed)
		check(a.t, err)
	}
	if tree.State != "failed" || tree.Dead != 1 || tree.Failures[0].ID != failed.ID {
		a.t.Errorf("Tree() = %+v, want one dead message", tree)
	}
	check(a.t, a.CancelTree(a.ctx, late))
	a.fails(errorOf(a.Wait(a.ctx, late, nil)), client.ErrFailed, "cancelled")
}

func (a application) testMessages() {
	for want, payload := range map[string]any{`{"tea":"é"}`: map[string]string{"tea": "é"}, "é": "é", "\xff": []byte{255}, "": nil} {
		a.gets(a.send("q", client.Message{Job: "echo", Payload: payload}), want)
	}
	a.send("q", client.Message{Job: "echo", Payload: 7, ID: "../go ?&é"})
	a.gets(client.Sent{Queue: "q", ID: "../go ?&é"}, "7")
	for _, want := range []bool{false, true} {
		if got := a.send("q", client.Message{Job: "echo", Key: "go"}); got.Duplicate != want {
			a.t.Errorf("Send() with a key = %+v, want Duplicate %v", got, want)
		}
	}
	tea := a.send("q", client.Message{Job: "echo", ID: "go-twice", Payload: "tea"})
	a.gets(a.send("q", client.Message{Job: "echo", ID: "go-twice", Payload: "cake"}), "cake")
	a.gets(tea, "tea")
	a.gets(a.send("q", client.Message{Job: "echo", Headers: map[string]string{"Guesthand-Key": "go"}, Payload: "again"}), "")
	if got := a.send("q", client.Message{Job: "small", NoResult: true}); got.Ticket != "" {
		a.t.Errorf("Send() with NoResult = %+v, want no ticket", got)
	}
	a.fails(errorOf(a.Wait(a.ctx, a.send("q", client.Message{Job: "fail"}), nil)), client.ErrFailed, "out of tea")

	sent, err := a.SendMany(a.ctx, "q", slices.Repeat([]client.Message{{Job: "small", Delay: time.Hour}}, 1001))
	check(a.t, err)
	delayed := sent[1000]
	brief, cancel := context.WithTimeout(a.ctx, 50*time.Millisecond)
	defer cancel()
	a.fails(errorOf(a.Wait(brief, delayed, nil)), client.ErrTimeout, "deadline")
	check(a.t, a.Cancel(a.ctx, delayed))
	a.fails(errorOf(a.Wait(a.ctx, delayed, nil)), client.ErrFailed, "cancelled")
	check(a.t, a.Cancel(a.ctx, delayed))
}

func (a application) testCohorts() {
	c, err := a.OpenCohort(a.ctx, "q", client.CohortOptions{Then: &client.Message{Job: "echo", Payload: "over"}, Timeout: time.Hour})
	check(a.t, err)
	members := append(slices.Repeat([]client.Message{{Job: "echo", Payload: "x"}}, 101), client.Message{Job: "fail"})
	added, err := a.AddMembers(a.ctx, c.ID, members)
	check(a.t, err)
	check(a.t, errorOf(a.SealCohort(a.ctx, c.ID)))
	a.fails(errorOf(a.AddMembers(a.ctx, c.ID, members)), client.ErrConflict, c.ID)
	c, err = a.WaitCohort(a.ctx, c.ID)
	check(a.t, err)
	var results []byte
	check(a.t, a.Members(a.ctx, c.ID, "", func(m client.Member) bool {
		results = append(results, m.Result...)
		return true
	}))
	if added != 102 || c.State != "done" || c.Succeeded != 101 || c.Dead != 1 || string(results) != strings.Repeat("x", 101) {
		a.t.Errorf("%d members end as %+v with %s, want 101 results and a dead letter", added, c, results)
	}
	a.gets(client.Sent{Queue: "q", ID: c.ClosingID}, "over")

	c, err = a.OpenCohort(a.ctx, "q", client.CohortOptions{})
	check(a.t, err)
	check(a.t, errorOf(a.CancelCohort(a.ctx, c.ID)))
	if c, err = a.WaitCohort(a.ctx, c.ID); err != nil || c.State != "cancelled" {
		a.t.Errorf("WaitCohort() = %+v, %v, want it cancelled", c, err)
	}
}

func (a application) testClosingDelay() {
	then := &client.Message{Job: "header", Payload: "Guesthand-Cohort-Delay", Delay: 250 * time.Millisecond}
	c, err := a.OpenCohort(a.ctx, "q", client.CohortOptions{Then: then})
	check(a.t, err)
	c, err = a.SealCohort(a.ctx, c.ID)
	check(a.t, err)
	a.gets(client.Sent{Queue: "q", ID: c.ClosingID}, "250")
}

func (a application) testProgress() {
	sent := a.send("q", client.Message{Job: "report"})
	_, err := a.Wait(a.ctx, sent, func(got client.Progress) {
		if want := (client.Progress{Fraction: 0.5, Text: "half"}); got != want {
			a.t.Errorf("the progress is %+v, want %+v", got, want)
		}
		check(a.t, a.Cancel(a.ctx, sent))
	})
	a.fails(err, client.ErrFailed, "cancelled")
}

func (a application) testOptions() {
	a.gets(a.send("q", client.Message{Job: "header", Payload: "Guesthand-Priority", Priority: client.Low}), "low")
	a.gets(a.send("keyless", client.Message{Job: "echo", Payload: "x"}), "x")
	check(a.t, a.Signal(a.ctx, "q", "go/..", "yes"))
	a.gets(a.send("q", client.Message{Job: "approve", Payload: "go/.."}), "yes")

	a.ctx, _ = trace.NewTracerProvider().Tracer("shop").Start(a.ctx, "order")
	want := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(a.ctx, want)
	a.gets(a.send("q", client.Message{Job: "header", Payload: "traceparent"}), want["traceparent"])
}

func (a application) testErrors(at servers) {
	echo := client.Message{Job: "echo"}
	for _, tc := range []struct {
		url, token, queue string
		message           client.Message
		code              client.Code
		cause             string
	}{
		{at.host, "wrong", "q", echo, client.ErrUnauthorized, "token"},
		{at.host, "read", "q", echo, client.ErrForbidden, "role send"},
		{at.host, "send", "nowhere", echo, client.ErrNotFound, "nowhere"},
		{at.host, "send", "", echo, client.ErrNotFound, "queue"},
		{at.host, "send", "keyless", client.Message{Job: "echo", Key: "mine"}, client.ErrUnsupported, "key"},
		{at.host, "send", "q", client.Message{Job: "echo", Payload: make([]byte, 25<<20)}, client.ErrTooLarge, "bytes"},
		{at.host, "send", "q", client.Message{Job: "echo", Payload: func() {}}, client.ErrInvalid, "JSON"},
		{at.foreign + "/html", "send", "q", echo, client.ErrBadAnswer, "<html>"},
		{at.foreign + "/empty", "send", "q", echo, client.ErrBadAnswer, "{}"},
		{at.foreign + "/moved", "send", "q", echo, client.ErrBadAnswer, "302"},
		{at.foreign + "/cut", "send", "q", echo, client.ErrUnavailable, "no answer"},
		{at.foreign + "/away", "send", "q", echo, client.ErrUnavailable, "is away"},
	} {
		other := connect(a.t, client.Options{URLs: []string{tc.url}, Token: tc.token, RetryFor: -1, Timeout: sitetest.Patience})
		a.fails(errorOf(other.Send(a.ctx, tc.queue, tc.message)), tc.code, tc.cause)
	}
	full := connect(a.t, client.Options{URLs: []string{at.foreign + "/full", at.host}, Token: "send"}) // a repeat would reach the host
	a.fails(errorOf(full.Deploy(a.ctx, "job", client.Upload{Module: []byte("module")})), client.ErrUnavailable, "no room")
	a.fails(errorOf(client.New(client.Options{URLs: []string{"localhost:7070"}})), client.ErrInvalid, "URL")
	a.fails(errorOf(client.New(client.Options{Token: "send\n"})), client.ErrInvalid, "line break")
	a.fails(errorOf(a.Status(a.ctx, client.Sent{Queue: "nowhere", ID: "7"})), client.ErrNotFound, "nowhere")
	reader := connect(a.t, client.Options{URLs: []string{at.host}, Token: "read"})
	a.fails(errorOf(reader.Status(a.ctx, client.Sent{Queue: "q", ID: "7"})), client.ErrForbidden, "role send")

	sent, err := a.SendMany(a.ctx, "q", []client.Message{{Job: "small", Payload: make([]byte, 2000)}, echo})
	a.fails(err, client.ErrTooLarge, "2000 bytes")
	if len(sent) != 2 || sent[0].Err == nil || sent[1].Err != nil {
		a.t.Errorf("SendMany() = %+v, want an error for the first of two", sent)
	}
}

func (a application) testTransactions(url string) {
	m := client.Message{Job: "echo", Payload: "\\\xff", Key: "go-tx"}
	db, err := sql.Open("pgx", url)
	check(a.t, err)
	defer db.Close()
	tx, err := db.BeginTx(a.ctx, nil)
	check(a.t, err)
	undone, err := a.SendTx(a.ctx, client.SQL(tx.ExecContext), "q", m)
	check(a.t, errors.Join(err, tx.Rollback()))

	conn, err := pgx.Connect(a.ctx, url)
	check(a.t, err)
	defer conn.Close(a.ctx)
	var sent client.Sent
	check(a.t, pgx.BeginFunc(a.ctx, conn, func(tx pgx.Tx) (err error) {
		a.fails(errorOf(a.SendTx(a.ctx, client.Pgx(tx.Exec), "nowhere", m)), client.ErrNotFound, "nowhere")
		sent, err = a.SendTx(a.ctx, client.Pgx(tx.Exec), "q", m)
		return err
	}))
	a.gets(sent, "\\\xff")
	if again, err := a.SendTx(a.ctx, client.Pgx(conn.Exec), "q", m); err != nil || !again.Duplicate {
		a.t.Errorf("SendTx() with the same key = %+v, %v, want a duplicate", again, err)
	}
	if got, err := a.Status(a.ctx, undone); err != nil || got.State != "unknown" {
		a.t.Errorf("Status() after a rollback = %+v, %v, want unknown", got, err)
	}
}
