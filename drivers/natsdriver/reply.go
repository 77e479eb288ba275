package natsdriver

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

var _ drivers.Inboxes = (*Driver)(nil)

// replier implements drivers.Replier: it sends the result of a message to the producer.
type replier struct{ *scope }

// Reply implements drivers.Replier. It publishes a core NATS message to the subject in Guesthand-Reply-To, and
// returns when the server has it.
func (rp *replier) Reply(ctx context.Context, d *drivers.Delivery, r drivers.Reply) error {
	if rp.isDone() {
		return drivers.ErrClosed
	}
	ctx, done := rp.d.boundRequest(ctx)
	err := rp.reply(ctx, d, r)
	return wrap(done(err), fmt.Sprintf("reply to %.200q", d.ReplyTo))
}

func (rp *replier) reply(ctx context.Context, d *drivers.Delivery, r drivers.Reply) error {
	if err := rp.d.checkReplyTo(d.ReplyTo); err != nil {
		return err
	}
	h := drivers.Header{abi.HeaderID: {d.ID}, abi.HeaderOutcome: {r.Outcome}}
	if h.Validate() != nil { // an id that another program has chosen may not be a valid header value
		h = drivers.Header{abi.HeaderOutcome: {r.Outcome}}
	}
	m := &nats.Msg{Subject: d.ReplyTo, Header: nats.Header(h), Data: r.Payload}
	size := msgSize(m)
	if size > int(rp.d.nc.MaxPayload()) {
		return fmt.Errorf("%d bytes, the server takes %d: %w", size, rp.d.nc.MaxPayload(), drivers.ErrTooLarge)
	}
	if err := rp.d.nc.PublishMsg(m); err != nil {
		return err
	}
	// Core NATS does not confirm messages. But the server handles a connection in order, so its answer to a ping proves
	// that it has the message.
	return rp.d.nc.FlushWithContext(ctx)
}

// standardInbox is the usual prefix of the subjects at which NATS clients receive answers.
const standardInbox = "_INBOX"

// maxReaders is how many clients may subscribe to an inbox that gets a reply. An inbox belongs to one client, but a
// client that has reconnected may still have old connections.
const maxReaders = 4

// requestInbox follows the inbox prefix in the subjects at which the host receives answers to its own requests.
const requestInbox = ".guesthand"

// checkReplyTo allows only inboxes and the subjects that the operator has listed. The producer chooses the subject, so
// without this check a producer could make the host publish where the producer itself may not.
func (d *Driver) checkReplyTo(subject string) error {
	begins := func(prefix string) bool { return strings.HasPrefix(subject, prefix) }
	allowed := append([]string{standardInbox + ".", d.o.InboxPrefix + "."}, d.o.Replies...)
	var why string
	switch {
	case !validFilter(subject) || wildcard(subject) ||
		strings.ContainsFunc(subject, func(r rune) bool { return r < ' ' }):
		why = "not a subject"
	case begins("$"), begins(subjectRoot), begins(standardInbox + requestInbox + "."),
		begins(d.o.InboxPrefix + requestInbox + "."):
		why = "the subject belongs to the server or to guesthand"
	case d.o.Readers != nil && d.o.Readers(subject) > maxReaders:
		why = fmt.Sprintf("more than %d clients read that inbox", maxReaders)
	case slices.ContainsFunc(allowed, begins):
		return nil
	case d.o.InProcess != nil:
		why = "not the inbox of a producer"
	default:
		why = "not an inbox; to allow such subjects, add their beginning to `replies` in the broker's section"
	}
	return fmt.Errorf("%s: %w", why, drivers.ErrInvalid)
}

// inboxSize is how many answers an inbox keeps until Next is called.
const inboxSize = 64

// inbox implements drivers.Inbox with a subscription.
type inbox struct {
	d       *Driver
	sub     *nats.Subscription
	answers chan *nats.Msg
	closed  chan struct{}
	once    sync.Once
}

// OpenInbox implements drivers.Inboxes.
func (d *Driver) OpenInbox(ctx context.Context) (drivers.Inbox, error) {
	if d.queues.Closed() {
		return nil, drivers.ErrClosed
	}
	i := &inbox{d: d, answers: make(chan *nats.Msg, inboxSize), closed: make(chan struct{})}
	var err error
	if i.sub, err = d.nc.ChanSubscribe(d.o.InboxPrefix+"."+rand.Text(), i.answers); err != nil {
		return nil, fmt.Errorf("inbox: %w", err)
	}
	bounded, done := d.boundRequest(ctx)
	if err = done(d.nc.FlushWithContext(bounded)); err != nil {
		return nil, fmt.Errorf("inbox: %w", errors.Join(err, i.Close()))
	}
	return i, nil
}

// Address implements drivers.Inbox.
func (i *inbox) Address() string { return i.sub.Subject }

// Next implements drivers.Inbox.
func (i *inbox) Next(ctx context.Context) (drivers.Answer, error) {
	select {
	case m := <-i.answers:
		return drivers.Answer{ID: m.Header.Get(abi.HeaderID),
			Reply: drivers.Reply{Outcome: m.Header.Get(abi.HeaderOutcome), Payload: m.Data}}, nil
	case <-i.closed:
	case <-i.d.ended:
	case <-ctx.Done():
		return drivers.Answer{}, ctx.Err()
	}
	return drivers.Answer{}, drivers.ErrClosed
}

// Close implements drivers.Inbox.
func (i *inbox) Close() (err error) {
	i.once.Do(func() {
		close(i.closed)
		if err = i.sub.Unsubscribe(); errors.Is(err, nats.ErrConnectionClosed) {
			err = nil
		}
	})
	return err
}
