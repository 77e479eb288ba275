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
func (st *streamSetup) checkIntake(ctx context.Context) func(subject string) error {
	if st.intake.never != nil || !st.intake.interest {
		return func(string) error { return st.intake.never }
	}
	stream, filters, failed := st.ensureInterest(ctx)
	return func(subject string) error {
		err := failed
		stored := storedAs(stream, subject)
		if err == nil && !coveredBy(filters, stored) {
			err = fmt.Errorf("it reads only %q: add %s to its filters", filters, stored)
		}
		return wrap(err, "stream "+st.n.stream+" keeps only messages that a consumer waits for (retention interest): "+
			"consumer "+st.n.consumer)
	}
}

// ensureInterest makes sure that the consumer exists, and returns the subjects that it reads. It asks each time, because
// the consumer can be deleted or expire.
func (st *streamSetup) ensureInterest(ctx context.Context) (c jetstream.StreamConfig, filters []string, err error) {
	st.d.awaitConnection(ctx, requestTimeout)
	stream, err := st.d.stream(ctx, st.n.stream)
	if err != nil {
		return c, nil, err
	}
	cons, err := st.d.consumer(ctx, st.n.stream, st.n.consumer)
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		if !st.o.Create {
			return c, nil, fmt.Errorf("%w: create it, or set create = true", errConsumerMissing)
		}
		if cons, err = st.newConsumer(ctx, stream); errors.Is(err, jetstream.ErrConsumerExists) {
			cons, err = st.d.consumer(ctx, st.n.stream, st.n.consumer)
		}
	}
	if err != nil {
		return c, nil, err
	}
	return stream.CachedInfo().Config, filtersOf(cons.CachedInfo().Config), nil
}
