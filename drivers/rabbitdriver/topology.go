package rabbitdriver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

const (
	argType          = "x-queue-type"
	argTTL           = "x-message-ttl"
	argMaxLength     = "x-max-length"
	argOverflow      = "x-overflow"
	argDeadExchange  = "x-dead-letter-exchange"
	argDeadKey       = "x-dead-letter-routing-key"
	argDeadStrategy  = "x-dead-letter-strategy"
	argDeliveryLimit = "x-delivery-limit"
	argConsumerWait  = "x-consumer-timeout"

	// consumerWaitSince is the first version in which a quorum queue can have its own consumer timeout. Later
	// versions refuse the argument on classic queues. consumerWait is the timeout of queues that guesthand makes.
	// The host ends a handler much earlier; the broker's 30 minutes would end all other runs of the channel, too.
	consumerWaitSince = "3.12"
	consumerWait      = 24 * time.Hour
	// limitSince is the first version in which quorum queues have a delivery limit by default, and defaultLimit is
	// that limit.
	limitSince   = "4.0"
	defaultLimit = 20
	// The largest bodies by default, before 4.0 and since.
	maxBody3 = 128 << 20
	maxBody4 = 16 << 20
)

var errNoQueue = errors.New("no such queue")

// topology makes and inspects the broker's queues of one queue: the work queue, the dead queue and the hold queues.
type topology struct {
	*scope
	version string // of the broker; the setup writes it
	maxStep int    // of the longest hold queue in use
	holds   holds
}

// workArgs returns the arguments for a new work queue.
func (tp *topology) workArgs() amqp.Table {
	a := tp.ownArgs(tp.n.kind)
	if tp.n.kind == typeQuorum && tp.version != "" && connect.AtLeast(tp.version, consumerWaitSince) {
		a[argConsumerWait] = consumerWait.Milliseconds()
	}
	return a
}

// ownArgs returns the arguments that all new queues of a type have.
func (tp *topology) ownArgs(kind string) amqp.Table {
	a := amqp.Table{argType: kind}
	if kind == typeQuorum && tp.limited() {
		a[argDeliveryLimit] = int32(-1) // no limit, since the host decides when to give up
	}
	return a
}

// limited reports whether quorum queues have a delivery limit by default.
func (tp *topology) limited() bool {
	return tp.version != "" && connect.AtLeast(tp.version, limitSince)
}

func (tp *topology) deadArgs() amqp.Table {
	a := tp.ownArgs(tp.n.kind)
	if tp.o.DeadKeep > 0 {
		a[argTTL] = ttl(tp.o.DeadKeep)
	}
	if tp.o.DeadMax > 0 {
		a[argMaxLength] = int64(tp.o.DeadMax)
		a[argOverflow] = "drop-head"
	}
	return a
}

// maxTTL is the longest time to live that RabbitMQ accepts: ten years.
const maxTTL = 3650 * 24 * time.Hour

// ttl returns a time in ms, within RabbitMQ's limits.
func ttl(d time.Duration) int64 { return max(1, min(d, maxTTL).Milliseconds()) }

// holdArgs returns the arguments for a hold queue. Its messages go to the work queue when their time is over. The
// queue must not expire, because its messages would be lost. It is a quorum queue even if the work queue is a
// classic one: only quorum queues keep a message until the next queue has stored it
// (rabbitmq.com/docs/quorum-queues, at-least-once dead lettering).
func (tp *topology) holdArgs(step int) amqp.Table {
	a := tp.ownArgs(typeQuorum)
	a[argTTL] = ttl(holdTime(step) + spare)
	a[argDeadExchange] = ""
	a[argDeadKey] = tp.n.work
	a[argDeadStrategy] = "at-least-once"
	a[argOverflow] = "reject-publish"
	return a
}

// holds remembers which hold queues exist and which do not.
type holds struct {
	making  sync.Mutex // locked while a hold queue is made
	mu      sync.Mutex
	known   map[int]*session  // by step: the connection over which the queue was found
	missing map[int]time.Time // by step: when the queue was not found
}

// missingFor is how long the driver does not ask again for a hold queue that does not exist. Each such request
// closes a channel, and the broker logs an error.
const missingFor = time.Minute

func (h *holds) isMissing(step int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	at, known := h.missing[step]
	return known && time.Since(at) < missingFor
}

func (h *holds) miss(step int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.missing == nil {
		h.missing = map[int]time.Time{}
	}
	h.missing[step] = time.Now()
}

func (h *holds) has(step int, s *session) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.known[step] == s
}

func (h *holds) add(step int, s *session) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.known == nil {
		h.known = map[int]*session{}
	}
	h.known[step] = s
	delete(h.missing, step)
}

// destination returns the queue for a copy: the work queue, or the hold queue for the rest of its delay.
func (tp *topology) destination(ctx context.Context, r *record) (string, error) {
	left := time.Until(time.UnixMilli(r.NotBefore))
	if r.NotBefore == 0 || left <= 0 {
		return tp.n.work, nil
	}
	return tp.holdQueue(ctx, hop(left, time.Duration(r.Whole)*time.Millisecond, tp.maxStep))
}

// holdQueue returns the name of a hold queue, and makes the queue if necessary.
func (tp *topology) holdQueue(ctx context.Context, step int) (string, error) {
	name := tp.n.holdName(step)
	s, err := tp.d.publishing.get(ctx)
	if err != nil {
		return "", err
	}
	if !tp.o.Create || tp.holds.has(step, s) {
		return name, nil
	}
	tp.holds.making.Lock() // no other caller may use a new queue before newborn is over
	defer tp.holds.making.Unlock()
	if tp.holds.has(step, s) {
		return name, nil
	}
	if _, err = tp.inspect(ctx, s, name); err == nil {
		_, err = tp.checkHoldTarget(ctx, s, step)
	} else if errors.Is(err, errNoQueue) {
		err = withChannel(ctx, s, func(ch *amqp.Channel) error { return declare(ch, name, tp.holdArgs(step)) })
		if err == nil {
			connect.Sleep(ctx, newborn)
			err = ctx.Err()
		}
	}
	if err != nil {
		return "", fmt.Errorf("hold queue %s: %w", name, err)
	}
	tp.holds.add(step, s)
	return name, nil
}

// checkHoldTarget returns an error if an existing hold queue returns its messages to another queue. That happens
// if the work queue got a new name, or if two queues have the same hold_prefix. exchange is "" unless the queue
// returns its messages through an exchange.
func (tp *topology) checkHoldTarget(ctx context.Context, s *session, step int) (exchange string, err error) {
	args, err := tp.argsOf(ctx, s, tp.n.holdName(step), tp.holdArgs(step))
	if target, known := args[argDeadKey].(string); known && args[argDeadExchange] == "" && target != tp.n.work {
		return "", fmt.Errorf("it returns its messages to %s, not to %s: set another hold_prefix, or delete it when it is empty",
			target, tp.n.work)
	}
	if code(err) == amqp.AccessRefused { // the user may use the queue, but not see its arguments
		return "", nil
	}
	exchange, _ = args[argDeadExchange].(string)
	return exchange, err
}

// publish publishes messages. Unused hold queues and dead queues look superfluous, so people delete them. If one is
// missing, publish makes it again and repeats the message.
func (tp *topology) publish(ctx context.Context, ps []*publication) {
	tp.d.publisher.publish(ctx, ps)
	made := map[string]bool{}
	var again []*publication
	for _, p := range ps {
		if !errors.Is(p.err, errUnroutable) {
			continue
		}
		if _, tried := made[p.queue]; !tried {
			made[p.queue] = tp.remake(ctx, p.queue)
		}
		if made[p.queue] {
			again = append(again, p)
		}
	}
	tp.d.publisher.publish(ctx, again)
}

// remake makes a deleted hold queue or dead queue again, and reports whether that worked.
func (tp *topology) remake(ctx context.Context, name string) bool {
	if name == tp.n.dead {
		s, err := tp.d.publishing.get(ctx)
		return err == nil && tp.ensure(ctx, s) == nil
	}
	for step := range tp.maxStep + 1 {
		if tp.n.holdName(step) == name && tp.o.Create {
			tp.holds.add(step, nil)
			_, err := tp.holdQueue(ctx, step)
			return err == nil
		}
	}
	return false
}

// withChannel runs requests on a separate channel, because the broker closes the channel after an error.
func withChannel(ctx context.Context, s *session, f func(*amqp.Channel) error) error {
	ch, err := s.channel(ctx)
	if err != nil {
		return err
	}
	closes := ch.NotifyClose(make(chan *amqp.Error, 1))
	defer func() {
		s.closeChannel(ch)
		for range closes { // wait until the library has closed the channel of notices
		}
	}()
	return s.call(ctx, func() error { return f(ch) })
}

func declare(ch *amqp.Channel, name string, args amqp.Table) error {
	_, err := ch.QueueDeclare(name, true, false, false, false, args)
	return err
}

// code returns AMQP's code of an error, 0 for none.
func code(err error) int {
	var e *amqp.Error
	if errors.As(err, &e) {
		return e.Code
	}
	return 0
}

// inspect returns how many messages wait in a queue, or errNoQueue.
func (tp *topology) inspect(ctx context.Context, s *session, name string) (int, error) {
	var n atomic.Int64 // the request may outlast this function
	err := withChannel(ctx, s, func(ch *amqp.Channel) error {
		state, err := ch.QueueDeclarePassive(name, true, false, false, false, nil)
		n.Store(int64(state.Messages))
		return err
	})
	if code(err) == amqp.NotFound {
		err = fmt.Errorf("queue %s: %w", name, errNoQueue)
	}
	return int(n.Load()), err
}

// newborn is how long a new quorum queue is not used. RabbitMQ stores the names of such queues half a second after
// they were made (ra_directory of rabbitmq/ra, auto_save). If the broker is killed before that, the queue comes
// back empty, without messages that were confirmed.
const newborn = time.Second

// ensure checks that work queue and dead queue exist, and makes missing ones if the driver may.
func (tp *topology) ensure(ctx context.Context, s *session) error {
	young := false
	for _, want := range []struct {
		name string
		args amqp.Table
	}{{tp.n.work, tp.workArgs()}, {tp.n.dead, tp.deadArgs()}} {
		_, err := tp.inspect(ctx, s, want.name)
		if err == nil {
			continue
		}
		if !errors.Is(err, errNoQueue) {
			return err
		}
		if !tp.o.Create {
			return fmt.Errorf("%w: create it, or set create = true", err)
		}
		err = withChannel(ctx, s, func(ch *amqp.Channel) error { return declare(ch, want.name, want.args) })
		// another host has made the queue meanwhile, with other arguments
		if err != nil && code(err) != amqp.PreconditionFailed {
			return fmt.Errorf("create queue %s: %w", want.name, err)
		}
		young = want.args[argType] == typeQuorum
	}
	if young {
		connect.Sleep(ctx, newborn)
	}
	return ctx.Err()
}

// inequivalent matches the broker's error about a queue that is declared with other arguments than it has:
// "inequivalent arg 'x' for queue 'q' in vhost '/': received V but current is V". The broker cuts a long text short,
// and ends it with three dots.
var (
	inequivalent = regexp.MustCompile(`(?s)inequivalent arg '([^']+)'(?:.* but current is (.*)$)?`)
	valueOfType  = regexp.MustCompile(`(?s)^(?:the value )?'(.*)'(?: of type '([a-z]+)')?$`)
)

// maxProbes is the most requests to find out the arguments of one queue.
const maxProbes = 24

// argsOf finds out a queue's arguments. AMQP cannot read them. But if a queue is declared with other arguments than
// it has, the broker names one that differs, with its value. argsOf repeats that until all agree. If it cannot
// understand the error, it returns what it knows by then.
func (tp *topology) argsOf(ctx context.Context, s *session, name string, ours amqp.Table) (amqp.Table, error) {
	args := maps.Clone(ours)
	delete(args, argConsumerWait) // RabbitMQ 4.2 does not compare it, so every queue would seem to have ours
	for range maxProbes {
		err := withChannel(ctx, s, func(ch *amqp.Channel) error { return declare(ch, name, args) })
		if err == nil {
			return args, nil
		}
		if code(err) != amqp.PreconditionFailed {
			return nil, fmt.Errorf("queue %s: %w", name, err)
		}
		var e *amqp.Error
		errors.As(err, &e)
		m := inequivalent.FindStringSubmatch(e.Reason)
		if m == nil || m[1] == "durable" || m[1] == "auto_delete" || m[1] == "exclusive" {
			break
		}
		if m[2] == "" || strings.HasSuffix(m[2], "...") {
			args[m[1]] = "(not readable)"
			break
		}
		if v := valueOfType.FindStringSubmatch(m[2]); v == nil {
			delete(args, m[1]) // the queue does not have the argument
		} else if n, err := strconv.ParseInt(v[1], 10, 64); err == nil {
			args[m[1]] = n
		} else {
			args[m[1]] = v[1]
		}
	}
	return args, nil
}
