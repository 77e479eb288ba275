package rabbitdriver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
)

// setup makes missing queues and checks the broker's limits.
func (q *queue) setup(ctx context.Context) error {
	s, err := q.d.consuming.get(ctx)
	if err != nil {
		return err
	}
	q.topology.version = s.version
	if err := q.topology.ensure(ctx, s, q.n.work, q.n.dead); err != nil {
		return err
	}
	q.info.MaxPayload = maxBody3
	if q.topology.limited() {
		q.info.MaxPayload = maxBody4
	}
	work, err := q.topology.describe(ctx, s, q.n.work, q.topology.workArgs())
	if err == nil && work.kind() == typeStream && !q.o.SendOnly {
		err = streamError(q.n.work)
	}
	if err != nil {
		return err
	}
	dead, err := q.topology.describe(ctx, s, q.n.dead, q.topology.deadArgs())
	if err != nil {
		return err
	}
	q.dead.bounds.max = number(dead.args[argMaxLength])
	q.dead.bounds.keep = time.Duration(number(dead.args[argTTL])) * time.Millisecond
	q.dead.bounds.counted = dead.kind() == typeQuorum
	q.topology.deadMax = q.dead.bounds.max
	q.topology.opened = true
	au := audit{scope: q.scope, topology: q.topology, info: &q.info}
	au.checkWork(work)
	au.checkDead(dead)
	au.checkLife(q.n.work, work)
	au.checkLife(q.n.dead, dead)
	au.checkCelery(ctx, s)
	au.checkRights(ctx, s)
	au.addFinding(false, `policies cannot be read over AMQP: one with "expires" deletes delayed messages and dead letters `+
		"if no host runs for that long, so leave guesthand's queues out of it")
	return au.checkHolds(ctx, s)
}

// audit compares the broker's queues with what the host needs, and writes the results into a queue's Info.
type audit struct {
	*scope
	topology *topology
	info     *drivers.Info
}

func (au *audit) addFinding(warning bool, format string, args ...any) {
	au.info.Findings = append(au.info.Findings, drivers.Finding{Warning: warning, Text: fmt.Sprintf(format, args...)})
}

// checkWork reports what the work queue's own limits mean for the host's policies.
func (au *audit) checkWork(work description) {
	args, kind := work.args, work.kind()
	limit, setting := number(args[argDeliveryLimit]), argDeliveryLimit[2:]
	if args[argDeliveryLimit] == nil && kind == typeQuorum && au.topology.limited() {
		limit, setting = defaultLimit, "the default delivery-limit"
	}
	exchange, has := args[argDeadExchange].(string)
	if limit > 0 {
		au.info.DeliveryLimit = drivers.DeliveryLimit{Deliveries: limit, Setting: setting + " of queue " + au.n.work,
			PerCopy: true}
		if !has {
			au.addFinding(true, "queue %s has a delivery limit of %d and no dead-letter exchange among its arguments: "+
				"a message that reaches the limit is dropped without a trace; set x-dead-letter-exchange or a policy",
				au.n.work, limit)
		}
	}
	if has {
		au.addFinding(false, "rejected messages go to the dead-letter exchange %q", exchange)
	} else {
		au.addFinding(false, "queue %s has no dead-letter exchange among its arguments: a rejected message is dropped, "+
			"unless a policy sets one", au.n.work)
	}
	if kind == typeClassic {
		au.info.Caps.ExactCounts = ClassicCaps().ExactCounts
		au.addFinding(au.n.kind != typeClassic, "queue %s is a classic queue: it exists on one node only, "+
			"and after the death of a worker its messages go to the end of the queue", au.n.work)
	}
	if n := number(args[argConsumerWait]); n > 0 {
		wait := time.Duration(n) * time.Millisecond
		au.addFinding(wait < consumerWait, "queue %s has a consumer timeout of %s: "+
			"if a run takes longer, the host loses all messages that it has of this queue",
			au.n.work, wait)
	} else {
		au.addFinding(false, "the broker's consumer_timeout, 30m by default, and a queue's own x-consumer-timeout cannot be read over AMQP: "+
			"if a run takes longer, the host loses all messages that it has of this queue; "+
			"quorum queues that guesthand creates on RabbitMQ %s or newer allow %s", consumerWaitSince, consumerWait)
	}
	if n := number(args[argTTL]); n > 0 { // not an Info.Retention, because the message's age does not matter
		au.addFinding(true, "queue %s drops messages that wait in it for %s (x-message-ttl); "+
			"every retry and delay starts that time again", au.n.work, time.Duration(n)*time.Millisecond)
	}
	if textOf(args[argOverflow]) == "reject-publish-dlx" {
		au.addFinding(true, "while queue %s is full, each try to return a retry to it makes a dead letter, although the retry runs later, "+
			"so a replay would repeat the message: set x-overflow to reject-publish instead of reject-publish-dlx", au.n.work)
	}
	for _, arg := range []string{argMaxLength, argMaxBytes} {
		if n := number(args[arg]); n > 0 && !strings.HasPrefix(textOf(args[argOverflow]), "reject-publish") {
			au.addFinding(true, "queue %s drops its oldest messages above %d (%s), retries included: "+
				"set x-overflow to reject-publish", au.n.work, n, arg)
		}
	}
}

// checkLife warns of a queue that the broker deletes with its messages.
func (au *audit) checkLife(name string, d description) {
	if d.transient {
		au.addFinding(true, "queue %s is not durable: a restart of the broker deletes it with its messages; declare it as durable", name)
	}
	if d.autoDelete {
		au.addFinding(true, "queue %s has auto_delete: the broker deletes it with its messages when its last consumer ends, "+
			"and a host ends its consumers when it is busy or stops; declare it without auto_delete", name)
	}
	if n := number(d.args[argExpires]); n > 0 {
		au.addFinding(true, "queue %s has x-expires: the broker deletes it with its messages if no host runs for %s",
			name, time.Duration(n)*time.Millisecond)
	}
}

// checkDead compares the limits of the dead letters with the configuration. A queue keeps the limits that it was
// made with.
func (au *audit) checkDead(dead description) {
	args := dead.args
	if dead.kind() == typeStream {
		au.addFinding(true, "queue %s is a stream: it keeps dead letters, but the host cannot list, replay or drop them; "+
			"name a quorum queue as dead_queue", au.n.dead)
	}
	if au.n.isNamed(au.n.dead) && number(args[argMaxLength]) > 0 && strings.HasPrefix(textOf(args[argOverflow]), "reject-publish") {
		au.addFinding(true, "queue %s refuses dead letters above %d (x-max-length), and their messages are then delivered again",
			au.n.dead, number(args[argMaxLength]))
	}
	if au.o.DeadKeep > maxTTL {
		au.addFinding(true, "dead.keep is %s, but RabbitMQ keeps dead letters for %s (ten years) at most",
			au.o.DeadKeep, maxTTL)
	}
	want := au.topology.deadArgs()
	for _, bound := range []struct{ arg, key, unit string }{{argTTL, "dead.keep", " ms"},
		{argMaxLength, "dead.max", ""}} {
		have, asked := number(args[bound.arg]), number(want[bound.arg])
		switch {
		case have == asked:
		case au.n.isNamed(au.n.dead): // it may have other people's letters, so the advice must not be to delete it
			au.addFinding(have > 0 && (asked == 0 || have < asked), "queue %s has %s = %d%s (0: no bound), which counts instead of %s",
				au.n.dead, bound.arg, have, bound.unit, bound.key)
		default:
			au.addFinding(true, "queue %s was made with %s = %d%s, and %s asks for %d%s (0: no bound): "+
				"the queue keeps its limits; to change them, replay or drop its dead letters and delete it",
				au.n.dead, bound.arg, have, bound.unit, bound.key, asked, bound.unit)
		}
	}
}

// checkCelery warns if a queue in Celery's format cannot hear revoke().
func (au *audit) checkCelery(ctx context.Context, s *session) {
	if au.o.Format != formatCelery || au.o.SendOnly {
		return
	}
	err := withChannel(ctx, s, func(ch *amqp.Channel) error {
		_, _, err := subscribe(ch)
		return err
	})
	if deaf := deafness(err); deaf != nil { // the queue's listener repeats a try that has failed for another reason
		au.addFinding(true, "%v", deaf)
	}
}

// checkRoom warns if the broker's limit of queues is reached. AMQP cannot read that limit, so checkRoom makes a queue and deletes it.
func (au *audit) checkRoom(ctx context.Context, s *session) {
	if au.o.SendOnly {
		return
	}
	err := withChannel(ctx, s, func(ch *amqp.Channel) error {
		probe, err := ch.QueueDeclare("", false, false, true, false, amqp.Table{argType: typeClassic})
		if err == nil {
			_, err = ch.QueueDelete(probe.Name, false, false, false)
		}
		return err
	})
	if code(err) == amqp.PreconditionFailed {
		au.addFinding(true, "the broker allows no more queues, but retries and delays need up to %d hold queues; "+
			"raise its limit of queues, or delete some: %v", au.topology.maxStep+1, err)
	} else if err != nil { // the user may lack the permission for queues that the server names
		au.log.Debug("could not find out whether the broker allows more queues", "error", err)
	}
}

// checkHolds reports missing hold queues if the driver must not make them. A wrong one is an error.
func (au *audit) checkHolds(ctx context.Context, s *session) error {
	if au.o.Create {
		au.checkRoom(ctx, s)
		return nil
	}
	for step := range au.topology.maxStep + 1 {
		name := au.n.holdName(step)
		_, err := au.topology.inspect(ctx, s, name)
		if errors.Is(err, errNoQueue) {
			au.addFinding(true, "hold queue %s is missing, and create is false: "+
				"retries and delays that need it will fail; declare it as a quorum queue with x-message-ttl = %d, "+
				`x-dead-letter-exchange = "", x-dead-letter-routing-key = %q, `+
				`x-dead-letter-strategy = "at-least-once" and x-overflow = "reject-publish"`,
				name, ttl(holdTime(step)+spare), au.n.work)
			continue
		}
		exchange := ""
		if err == nil {
			exchange, err = au.topology.checkHoldTarget(ctx, s, step)
		}
		if err != nil {
			return fmt.Errorf("hold queue %s: %w", name, err)
		}
		if exchange != "" {
			au.addFinding(true, "hold queue %s returns retries through the exchange %q, whose other queues may get them too: "+
				`declare it with x-dead-letter-exchange = "" and x-dead-letter-routing-key = %q`, name, exchange, au.n.work)
		}
	}
	return nil
}
