package send

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// A guest sends messages at once in two steps. It passes each with the line `Guesthand-Send: now`, which adds the message to the
// run's batch, and then calls flush. So many messages need one round trip to the broker.

// timingLine is the name of that line of a message's head.
const timingLine = "Guesthand-Send"

// flush sends the batch, and waits for the brokers. A durable run has the call in its journal, and so does not repeat it.
var flush = &capability.Op{Name: "message_flush", Effect: capability.Writes, Carries: true, Optional: true, Incidental: true,
	Unrecorded: func() error { return nil }}

// Batch is the messages of one flush.
type Batch struct {
	Sends []capability.Send
	// Key is "" unless the run is durable. A later run that makes the same flush again has the same key.
	Key string
	// Traceparent is the trace context of the run, or "".
	Traceparent string
}

// Flusher is the outbox of a running host. Without one, as in `guesthand invoke`, a flush only marks its messages as sent.
type Flusher interface {
	// Flush returns when the brokers have confirmed all messages. Its errors wrap those of package capability.
	Flush(ctx context.Context, b Batch) error
}

// admitFlush replaces the call's target and body with a description of the batch. A durable run can then check whether a flush in
// its journal has sent these messages, or others.
func (s *session) admitFlush(x *capability.Exchange) error {
	if len(s.batch) == 0 {
		return capability.ErrSkipped
	}
	sends := s.run.Deferred()
	digest := sha256.New()
	for _, i := range s.batch {
		m := &sends[i]
		fmt.Fprintf(digest, "%q %q %d ", m.Queue, m.Message.Job, len(m.Message.Payload))
		digest.Write(m.Message.Payload)
	}
	x.Target = fmt.Sprintf("%d to %s", len(s.batch), sends[s.batch[0]].Queue)
	x.Body = fmt.Appendf(nil, "%x", digest.Sum(nil))
	return nil
}

func (s *session) flush(ctx context.Context, x *capability.Exchange) error {
	outbox, _ := s.run.Outbox()
	host, isLive := outbox.(Flusher)
	if !isLive {
		return nil
	}
	b := Batch{Key: x.Key}
	b.Traceparent, _ = s.run.Header(abi.HeaderTraceparent)
	sends := s.run.Deferred()
	for _, i := range s.batch {
		b.Sends = append(b.Sends, sends[i])
	}
	return host.Flush(ctx, b)
}

// endBatch follows a flush that was made, by this run or by an earlier one. After an error the messages are given up, because the
// guest knows of the error, and decides by itself whether to send them again.
func (s *session) endBatch(err error) {
	timing := capability.Sent
	if err != nil {
		timing = capability.GivenUp
	}
	sends := s.run.Deferred()
	for _, i := range s.batch {
		sends[i].Timing = timing
	}
	s.batch = s.batch[:0]
}
