package natsdriver_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// shop is the stream "orders" with one queue, on a server of its own.
type shop struct {
	*testing.T
	server  *natstest.Server
	js      jetstream.JetStream
	options drivers.QueueOptions
}

const paid = "orders.eu.paid"

func newShop(t *testing.T, c streamConfig) *shop {
	s := natstest.Start(t)
	_, js := client(t, s)
	return &shop{t, s, js, theirs(t, js, "orders", c, nil)}
}

func (o *shop) check(_ any, err error) {
	o.Helper()
	if err != nil {
		o.Fatal(err)
	}
}

func (o *shop) addConsumer(c consumerConfig) {
	o.check(o.js.CreateConsumer(o.Context(), "orders", c))
}

func (o *shop) addStream(c streamConfig) { o.check(o.js.CreateStream(o.Context(), c)) }

// open opens the queue on a new connection.
func (o *shop) open() drivers.Queue {
	q, err := openURL(o.T, natsdriver.Options{URL: o.server.URL}).OpenQueue(o.Context(), o.options)
	o.check(q, err)
	return q
}

// bury publishes a message whose job is not in its subject, and makes a dead letter of it.
func (o *shop) bury(q drivers.Queue) {
	o.check(o.js.PublishMsg(o.Context(), &nats.Msg{Subject: paid, Header: nats.Header{abi.HeaderCEType: {"payment"}}}))
	settle(o.T, q, bury(receive(o.T, q, 1)[0]))
}

// receive returns the next message, which must be the one of bury.
func (o *shop) receive(q drivers.Queue) *drivers.Delivery {
	o.Helper()
	d := receive(o.T, q, 1)[0]
	if d.Subject != paid || d.Job != "payment" || d.Headers[abi.HeaderFirstSubject] != nil {
		o.Errorf("received the subject %q, job %q and headers %v; want %s and payment, and no header of the copy", d.Subject, d.Job, d.Headers, paid)
	}
	return d
}

// published returns how many messages the stream has ever had.
func (o *shop) published() uint64 {
	s, err := o.js.Stream(o.Context(), "orders")
	o.check(s, err)
	return s.CachedInfo().State.LastSeq
}

func (o *shop) replay(q drivers.Queue) { queuetest.Replay(o.T, q, queuetest.Entries(o.T, q)) }

// finding returns what `check` says about replays.
func (o *shop) finding() drivers.Finding {
	checking := *o
	checking.options.KeepSettings = true
	for _, f := range checking.open().Info().Findings {
		if strings.Contains(f.Text, "replays") {
			return f
		}
	}
	return drivers.Finding{}
}

func resent() drivers.Message {
	return drivers.Message{Job: "payment", Headers: drivers.Header{abi.HeaderResentFrom: {""}, abi.HeaderFirstSubject: {paid}}}
}

func TestCopiesAvoidOtherReaders(t *testing.T) {
	t.Parallel()
	consumer := func(c consumerConfig) func(*shop) { return func(o *shop) { o.addConsumer(c) } }
	source := func(s jetstream.StreamSource) func(*shop) {
		s.Name = "orders"
		return func(o *shop) { o.addStream(streamConfig{Name: "audit", Sources: []*jetstream.StreamSource{&s}}) }
	}
	mirror := func(o *shop) {
		o.addStream(streamConfig{Name: "audit", Mirror: &jetstream.StreamSource{Name: "orders"}})
	}
	republish := func(from string) streamConfig {
		return streamConfig{RePublish: &jetstream.RePublish{Source: from, Destination: "seen.>"}}
	}
	for _, tt := range []struct {
		name    string
		stream  streamConfig
		prepare func(*shop)
		shared  bool   // another reader would get the copies
		finding string // check knows no single message, so it considers all subjects of the queue
	}{
		{name: "alone"},
		{name: "work queue", stream: streamConfig{Retention: jetstream.WorkQueuePolicy}},
		{name: "other subjects", prepare: consumer(consumerConfig{Durable: "us", FilterSubject: "orders.us.>"}), finding: "consumer us"},
		{name: "ephemeral", prepare: consumer(consumerConfig{Name: "brief", InactiveThreshold: time.Hour}), shared: true, finding: "consumer brief"},
		{name: "interest", stream: streamConfig{Retention: jetstream.InterestPolicy}, shared: true, finding: "consumer billing",
			prepare: consumer(consumerConfig{Durable: "billing", FilterSubjects: []string{"orders.us.new", "orders.*.paid"}})},
		{name: "mirrored", prepare: mirror, shared: true, finding: "stream audit"},
		{name: "sourced", prepare: source(jetstream.StreamSource{}), shared: true, finding: "stream audit"},
		{name: "sourced in part", prepare: source(jetstream.StreamSource{FilterSubject: "orders.us.>"}), finding: "stream audit"},
		{name: "transformed", shared: true, finding: "stream audit", prepare: source(jetstream.StreamSource{
			SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: "orders.eu.>", Destination: "eu.>"}}})},
		{name: "republished", stream: republish("orders.>"), shared: true, finding: "seen.>"},
		{name: "republished in part", stream: republish("orders.us.>"), finding: "seen.>"},
		{name: "reads a mirror", shared: true, finding: "only from other streams", prepare: func(o *shop) {
			mirror(o)
			o.options.Names["stream"] = "audit"
		}},
		{name: "wildcard inside", prepare: func(o *shop) { o.options.Names["subject"] = "orders.*.paid" }},
		{name: "own dead stream", shared: true, finding: "consumer billing", prepare: func(o *shop) {
			o.addConsumer(consumerConfig{Durable: "billing"})
			o.addStream(streamConfig{Name: "guesthand-dead_orders", Subjects: []string{"guesthand.dead.orders.>"}})
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			o := newShop(t, tt.stream)
			if tt.prepare != nil {
				tt.prepare(o)
			}
			if f := o.finding(); f.Warning || !strings.Contains(f.Text, tt.finding) || (tt.finding == "" && f.Text != "") {
				t.Errorf("the finding is %+v, want a note with %q", f, tt.finding)
			}
			q := o.open()
			o.bury(q)
			o.options.SendOnly = true
			command := o.open()
			o.replay(command)
			send(t, command, resent())
			settle(t, q, ack(o.receive(q)), ack(o.receive(q)))
			want := uint64(3)
			if tt.shared {
				want = 1
			}
			if got := o.published(); got != want {
				t.Errorf("the stream has had %d messages after a replay and a resend, want %d", got, want)
			}
			if _, err := o.js.Stream(t.Context(), "guesthand-fair_orders"); (err == nil) != tt.shared {
				t.Errorf("looking for the second stream: %v; want it only beside other readers", err)
			}
			queuetest.HasDepth(t, q, 0)
		})
	}
}

func TestCopyIsRefusedWithoutCreate(t *testing.T) {
	t.Parallel()
	o := newShop(t, streamConfig{})
	o.bury(o.open())
	o.options.Create = false
	q := o.open()
	send(t, q, resent()) // it needs nothing new while the queue is alone
	o.addConsumer(consumerConfig{Durable: "billing"})
	const remedy = "set create = true"
	if f := o.finding(); !f.Warning || !strings.Contains(f.Text, remedy) {
		t.Errorf("the finding is %+v, want a warning with %q", f, remedy)
	}
	for _, err := range []error{q.(drivers.DeadLetters).ReplayDead(t.Context(), queuetest.Entries(t, q)[0]), queuetest.SendResults(t, q, resent())[0]} {
		if !errors.Is(err, drivers.ErrUnsupported) || !strings.Contains(err.Error(), remedy) || !strings.Contains(err.Error(), "consumer billing") {
			t.Errorf("the error is %v, want a refusal with its cause and remedy", err)
		}
	}
	if letters, published := len(queuetest.Entries(t, q)), o.published(); letters != 1 || published != 2 {
		t.Errorf("%d dead letters and %d published messages, want 1 and 2", letters, published)
	}
}

func TestCheckWarnsIfTheSecondStreamIsOutOfReach(t *testing.T) {
	t.Parallel()
	for remedy, s := range map[string]*natstest.Server{
		"publish to guesthand-fair.>": permitting(t, `publish: { deny: ["guesthand-fair.>"] }`),
		"max_streams":                 limitedAccount(t, "max_streams: 4"),
	} {
		_, js := client(t, s)
		o := &shop{t, s, js, theirs(t, js, "orders", streamConfig{}, nil)}
		o.addConsumer(consumerConfig{Durable: "billing"})
		if f := o.finding(); !f.Warning || !strings.Contains(f.Text, remedy) {
			t.Errorf("the finding is %+v, want a warning with %q", f, remedy)
		}
	}
}

// useOwnDeadStream gives the queue a stream for dead letters that has no mark of guesthand.
func (o *shop) useOwnDeadStream() {
	o.addStream(streamConfig{Name: "GRAVE", Subjects: []string{"guesthand.dead.orders.>"}})
	o.options.Names["dead_stream"] = "GRAVE"
}

func TestQueueWorksWithoutPermissionForTheSecondStream(t *testing.T) {
	t.Parallel()
	s := permitting(t, `publish: { deny: ["$JS.API.STREAM.INFO.guesthand-fair_orders"] }`)
	_, js := client(t, s)
	o := &shop{t, s, js, theirs(t, js, "orders", streamConfig{}, nil)}
	o.useOwnDeadStream()
	q := o.open()
	o.bury(q)
	queuetest.HasCounts(t, q, drivers.Counts{Dead: 1})
}

func TestCopiesRunAfterCreateIsSwitchedOff(t *testing.T) {
	t.Parallel()
	o := newShop(t, streamConfig{})
	o.useOwnDeadStream()
	o.addConsumer(consumerConfig{Durable: "billing"})
	q := o.open()
	o.bury(q)
	o.replay(q)
	queuetest.Close(t, q)
	o.options.Create = false
	o.receive(o.open())
}

// A host that may not see the other consumers must assume that there are some.
func TestUnknownReadersCount(t *testing.T) {
	t.Parallel()
	s := permitting(t, `publish: { deny: ["$JS.API.CONSUMER.LIST.orders"] }`)
	_, js := client(t, s)
	o := &shop{t, s, js, theirs(t, js, "orders", streamConfig{}, nil)}
	q := o.open()
	o.bury(q)
	o.replay(q)
	o.receive(q)
	if got := o.published(); got != 1 {
		t.Errorf("the stream has had %d messages, want 1", got)
	}
}

// A fair host sets a replayed message aside like any other, and a dead letter from a subqueue still knows its subject.
func TestReplayInAFairQueue(t *testing.T) {
	t.Parallel()
	o := newShop(t, streamConfig{})
	o.addConsumer(consumerConfig{Durable: "billing"})
	o.options.Fair = true
	q := o.open()
	subqueues := q.(drivers.Subqueues)
	hasSubqueues := func(want ...string) {
		t.Helper()
		if got, err := subqueues.ListSubqueues(t.Context()); err != nil || !slices.Equal(got, want) {
			t.Fatalf("ListSubqueues() = %q, %v, want %q", got, err, want)
		}
	}
	o.bury(q)
	o.replay(q)
	hasSubqueues()
	settle(t, q, drivers.Settlement{Delivery: o.receive(q), Verdict: drivers.Requeue, Subqueue: "a"})
	hasSubqueues("a")
	queuetest.HasDepth(t, q, 1)
	got, err := subqueues.ReceiveFrom(t.Context(), map[string]int{"a": 1})
	if err != nil || len(got["a"]) != 1 || got["a"][0].Subject != paid {
		t.Fatalf("ReceiveFrom() = %v, %v, want one message with the subject %s", got, err, paid)
	}
	settle(t, q, bury(got["a"][0]))
	o.replay(q)
	o.receive(q)
}

func TestReplaysAndNewMessagesTakeTurns(t *testing.T) {
	t.Parallel()
	o := newShop(t, streamConfig{})
	o.addConsumer(consumerConfig{Durable: "billing"})
	q := o.open()
	const each = 40
	send(t, q, append(jobs(each), slices.Repeat([]drivers.Message{resent()}, each)...)...)
	copies := 0
	for range each {
		if receive(t, q, 1)[0].Subject == paid {
			copies++
		}
	}
	if copies == 0 || copies == each {
		t.Errorf("%d of the first %d messages are copies, want both kinds", copies, each)
	}
}

// The end of a large payload is stored apart from its dead letter.
func TestLargeLetterFromTheSecondStream(t *testing.T) {
	t.Parallel()
	o := newShop(t, streamConfig{})
	o.options.Fair = true
	q := o.open()
	payload := make([]byte, o.js.Conn().MaxPayload()-100)
	o.check(o.js.Publish(t.Context(), "guesthand-fair.orders.again", payload))
	settle(t, q, bury(receive(t, q, 1)[0]))
	letters, err := q.(drivers.DeadLetters).ListDead(t.Context(), "", 1)
	if o.check(letters, err); len(letters[0].Payload) != len(payload) {
		t.Errorf("the dead letter has %d bytes, want %d", len(letters[0].Payload), len(payload))
	}
}

func TestOwnSubjectsOnlyRepeatTheJob(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{})
	send(t, q, drivers.Message{Job: "a b"}, drivers.Message{Job: "high", Priority: abi.PriorityHigh})
	publish(t, s, &nats.Msg{Subject: "guesthand.q.eu", Header: nats.Header{abi.HeaderJob: {"named"}}})
	for _, d := range receive(t, q, 3) {
		if want := map[string]string{"named": "guesthand.q.eu"}[d.Job]; d.Subject != want {
			t.Errorf("the subject of the job %q is %q, want %q", d.Job, d.Subject, want)
		}
	}
}

func TestMoveRefusesToRepeatMessages(t *testing.T) {
	t.Parallel()
	for want, prepare := range map[string]func(*shop){
		"consumer guesthand has had": func(o *shop) { o.bury(o.open()) },
		"copies another stream": func(o *shop) {
			o.addStream(streamConfig{Name: "audit", Mirror: &jetstream.StreamSource{Name: "orders"}})
		},
		"republish": func(o *shop) {
			o.addStream(streamConfig{Name: "loud", Subjects: []string{"loud"}, RePublish: &jetstream.RePublish{Source: "loud", Destination: "seen"}})
			o.check(o.js.Publish(o.Context(), "loud", nil))
		},
	} {
		o := newShop(t, streamConfig{})
		prepare(o)
		to := openURL(t, natsdriver.Options{URL: natstest.Start(t).URL})
		err := openURL(t, natsdriver.Options{URL: o.server.URL}).Move(t.Context(), to, func(m natsdriver.Moved) { t.Errorf("moved %+v", m) })
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Move() = %v, want an error with %q", err, want)
		}
	}
}

// The hosts on the target already run, and have never needed a second stream.
func TestMoveBringsReplays(t *testing.T) {
	t.Parallel()
	o := newShop(t, streamConfig{Retention: jetstream.InterestPolicy})
	o.addConsumer(consumerConfig{Durable: "billing"})
	q := o.open()
	o.bury(q)
	o.replay(q)
	closeAll(t, q)
	o.check(nil, o.js.DeleteConsumer(t.Context(), "orders", "billing"))
	target := newShop(t, streamConfig{Retention: jetstream.InterestPolicy})
	running := target.open()
	to := openURL(t, natsdriver.Options{URL: target.server.URL})
	o.check(nil, openURL(t, natsdriver.Options{URL: o.server.URL}).Move(t.Context(), to, func(natsdriver.Moved) {}))
	target.receive(running)
}
