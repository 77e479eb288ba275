package natsdriver

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

// intake is what the settings of a queue's stream mean for sending. It does not change after setup.
type intake struct {
	never error // why nothing can be sent, or nil
	// interest: the stream confirms a message that no consumer waits for, and drops it.
	interest bool
}

// checkIntake returns a function that refuses a subject if the stream would not keep a new message for this queue.
func (q *queue) checkIntake(ctx context.Context) func(subject string) error {
	if q.intake.never != nil || !q.intake.interest {
		return func(string) error { return q.intake.never }
	}
	stream, filters, failed := q.ensureInterest(ctx)
	return func(subject string) error {
		err := failed
		if stored := storedAs(stream, subject); err == nil && !coveredBy(filters, stored) {
			err = fmt.Errorf("it reads only %q: add %s to its filters", filters, stored)
		}
		return wrap(err, "stream "+q.n.stream+" keeps only messages that a consumer waits for (retention interest): "+
			"consumer "+q.n.consumer)
	}
}

// ensureInterest makes sure that the consumer exists, and returns the subjects that it reads. It asks each time, because
// the consumer can be deleted or expire.
func (q *queue) ensureInterest(ctx context.Context) (c jetstream.StreamConfig, filters []string, err error) {
	q.d.awaitConnection(ctx, requestTimeout)
	stream, err := q.d.stream(ctx, q.n.stream)
	if err != nil {
		return c, nil, err
	}
	cons, err := q.d.consumer(ctx, q.n.stream, q.n.consumer)
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		if !q.o.Create {
			return c, nil, fmt.Errorf("%w: create it, or set create = true", errGone)
		}
		if cons, err = q.newConsumer(ctx, stream); errors.Is(err, jetstream.ErrConsumerExists) {
			cons, err = q.d.consumer(ctx, q.n.stream, q.n.consumer)
		}
	}
	if err != nil {
		return c, nil, err
	}
	return stream.CachedInfo().Config, filtersOf(cons.CachedInfo().Config), nil
}
