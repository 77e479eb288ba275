package rabbitdriver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
)

// window is the most unconfirmed messages of one caller.
const window = 256

// refusals is how often a message is published that the broker refuses. refusalWait is the first delay between two
// attempts, and doubles each time. Together the delays are three seconds, because a busy broker may be slow to
// start a new queue.
const (
	refusals    = 7
	refusalWait = 50 * time.Millisecond
)

var (
	errUnroutable  = errors.New("the broker has no such queue")
	errRefused     = errors.New("the broker refused the message")
	errUnconfirmed = errors.New("the broker's confirmation did not arrive")
	errBlocked     = errors.New("the broker accepts no messages now")
)

// publication is a message that is published to a queue, through the default exchange.
type publication struct {
	queue string
	msg   amqp.Publishing
	err   error
	// optional: it is not an error if there is no such queue.
	optional bool
	done     chan struct{} // closed when the broker has answered or err is set; nil if the message was not written
	// answer says whether the broker has stored the message. The library's stream of confirmations cannot be trusted
	// with that: it reports a refused message as stored if one later answer confirms the messages around it.
	answer *amqp.DeferredConfirmation
}

// publisher publishes with confirmations, over one channel for the whole driver.
type publisher struct {
	d *Driver

	// sending is locked while messages get their numbers and are written, because the order must be the same.
	sending sync.Mutex
	mu      sync.Mutex
	cur     *outlet
	running sync.WaitGroup
}

// outlet is a channel for publishing, from its opening to its end.
type outlet struct {
	s  *session
	ch *amqp.Channel

	mu      sync.Mutex
	pending map[uint64]*publication
	ended   error // why the channel ended; nil while it is open
}

func newPublisher(d *Driver) *publisher { return &publisher{d: d} }

// wait waits for the publisher's goroutines. They end with the connection.
func (p *publisher) wait() { p.running.Wait() }

// publish publishes messages and returns when each has its result, or when ctx has ended. In that case messages
// without an answer have an error, and may still have arrived. A message that the broker refuses is not stored. A
// new queue may refuse messages for a moment, so they are published again.
func (p *publisher) publish(ctx context.Context, ps []*publication) {
	for try := range refusals {
		for left := ps; len(left) > 0; {
			n := min(window, len(left))
			p.publishSome(ctx, left[:n])
			left = left[n:]
		}
		var refused []*publication
		for _, m := range ps {
			if errors.Is(m.err, errRefused) {
				refused = append(refused, m)
			}
		}
		if len(refused) == 0 || try == refusals-1 {
			return
		}
		pause(ctx, refusalWait<<try)
		if ctx.Err() != nil {
			return
		}
		for _, m := range refused {
			m.err, m.done = nil, nil
		}
		ps = refused
	}
}

func (p *publisher) publishSome(ctx context.Context, ps []*publication) {
	o, err := p.outlet(ctx)
	if err == nil {
		err = p.write(ctx, o, ps)
	}
	for _, m := range ps {
		if m.done == nil { // the message was not written
			m.err = err
			continue
		}
		select {
		case <-m.done:
		case <-ctx.Done():
			o.abandon(m, fmt.Errorf("%w: %w", errUnconfirmed, ctx.Err()))
		case <-o.s.ended:
			<-m.done // the end of the session ends the outlet, which sets the error
		}
		if m.err == nil && !m.answer.Acked() {
			m.err = errRefused
		}
	}
}

// write writes messages to the broker. Messages that it does not write have no done channel. A write may block, so
// the connection is closed if that takes too long.
func (p *publisher) write(ctx context.Context, o *outlet, ps []*publication) error {
	timer := time.AfterFunc(callWait, o.s.kill)
	defer timer.Stop()
	p.sending.Lock()
	defer p.sending.Unlock()
	for _, m := range ps {
		if err := ctx.Err(); err != nil {
			return err
		}
		tag := o.ch.GetNextPublishSeqNo()
		if !o.expect(tag, m) {
			return errUnconfirmed
		}
		var err error
		if m.answer, err = o.ch.PublishWithDeferredConfirm("", m.queue, !m.optional, false, m.msg); err != nil {
			o.forget(tag)
			m.done = nil
			return err
		}
	}
	return nil
}

// outlet returns the open channel, or opens one.
func (p *publisher) outlet(ctx context.Context) (*outlet, error) {
	s, err := p.d.publishing.get(ctx)
	if err != nil {
		return nil, err
	}
	if why := s.blocked.Load(); why != nil {
		return nil, fmt.Errorf("%w: %s", errBlocked, *why)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cur != nil && p.cur.s == s && p.cur.usable() {
		return p.cur, nil
	}
	ch, err := s.channel(ctx)
	if err != nil {
		return nil, err
	}
	o := &outlet{s: s, ch: ch, pending: map[uint64]*publication{}}
	returns := ch.NotifyReturn(make(chan amqp.Return, window))
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, window))
	closes := ch.NotifyClose(make(chan *amqp.Error, 1))
	p.running.Go(func() { o.listen(returns, confirms, closes) })
	if err := s.call(ctx, func() error { return ch.Confirm(false) }); err != nil {
		go s.closeChannel(ch)
		return nil, err
	}
	p.cur = o
	return o, nil
}

func (o *outlet) usable() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ended == nil
}

// expect registers a publication before it is written. It returns false if the channel has ended.
func (o *outlet) expect(tag uint64, m *publication) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended != nil {
		return false
	}
	m.done = make(chan struct{})
	o.pending[tag] = m
	return true
}

func (o *outlet) forget(tag uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.pending, tag)
}

// abandon sets the error of a publication, unless its answer has just arrived.
func (o *outlet) abandon(m *publication, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for tag, other := range o.pending {
		if other == m {
			delete(o.pending, tag)
			m.err = err
			close(m.done)
		}
	}
}

// listen reads the broker's answers until the channel ends. The library puts a returned message into its channel
// before the confirmation of the same message. So after reading a confirmation, listen first reads all returned
// messages that are there.
func (o *outlet) listen(returns <-chan amqp.Return, confirms <-chan amqp.Confirmation, closes <-chan *amqp.Error) {
	for {
		select {
		case r, ok := <-returns:
			if !ok {
				returns = nil
				continue
			}
			o.returned(&r)
		case c, ok := <-confirms:
			if !ok {
				err, told := <-closes
				if !told {
					err = nil
				}
				o.end(err)
				return
			}
			for drained := false; !drained; {
				select {
				case r, ok := <-returns:
					if !ok {
						returns = nil // blocks from now on, so the next round is the last
						continue
					}
					o.returned(&r)
				default:
					drained = true
				}
			}
			o.answered(c.DeliveryTag)
		}
	}
}

// returned sets the error of a message that the broker could not route. A return does not say which publication it
// belongs to. Queue and message id are good enough: a wrong error only costs a repetition.
func (o *outlet) returned(r *amqp.Return) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, m := range o.pending {
		if m.queue == r.RoutingKey && m.msg.MessageId == r.MessageId {
			m.err = fmt.Errorf("%w: %s (%s)", errUnroutable, m.queue, r.ReplyText)
		}
	}
}

func (o *outlet) answered(tag uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if m := o.pending[tag]; m != nil {
		delete(o.pending, tag)
		close(m.done)
	}
}

// end sets an error for all publications without an answer. If the broker closes the channel with "precondition
// failed", a message was too large, since no other message published here can cause that. It must be the largest of
// the pending ones.
func (o *outlet) end(why *amqp.Error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ended = errUnconfirmed
	var largest *publication
	if why != nil {
		o.ended = fmt.Errorf("%w: %w", errUnconfirmed, why)
		if why.Code == amqp.PreconditionFailed {
			for _, m := range o.pending {
				if largest == nil || len(m.msg.Body) > len(largest.msg.Body) {
					largest = m
				}
			}
		}
	}
	for tag, m := range o.pending {
		delete(o.pending, tag)
		m.err = o.ended
		if m == largest {
			m.err = fmt.Errorf("%d bytes: %w: %w", len(m.msg.Body), drivers.ErrTooLarge, why)
		}
		close(m.done)
	}
}
