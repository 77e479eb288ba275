package natsdriver

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

const (
	headerExpectSubjectSeq = "Nats-Expected-Last-Subject-Sequence"
	headerExpectStream     = "Nats-Expected-Stream"
	headerMsgID            = "Nats-Msg-Id"
	headerRollup           = "Nats-Rollup"
)

// rollupSubject makes a message replace all earlier messages of its subject.
var rollupSubject = []string{"sub"}

// published is the server's answer to a write. A refusal names the stream too.
type published struct {
	Stream string    `json:"stream"`
	Seq    uint64    `json:"seq"`
	Error  *apiError `json:"error"`
}

// publish stores one message, and returns its sequence when the write may be confirmed.
func (d *Driver) publish(ctx context.Context, m *nats.Msg) (seq uint64, err error) {
	p, err := d.publishUnsynced(ctx, m)
	return p.Seq, d.afterPublish(ctx, p, err)
}

// afterPublish also waits after a conflict, because the caller may then rely on the other write.
func (d *Driver) afterPublish(ctx context.Context, p published, err error) error {
	if err != nil && !isConflict(err) {
		return err
	}
	return cmp.Or(d.afterWrite(ctx, p.Stream, false), err)
}

// publishUnsynced stores one message that a power cut may take.
//
// A cluster refuses a conditional write while another write to the same subject is on the way to the replicas. This
// refusal does not mean that the condition is false, and no read shows the other write yet. So the write is repeated
// until the server can decide.
func (d *Driver) publishUnsynced(ctx context.Context, m *nats.Msg) (p published, err error) {
	write := func() (err error) {
		p, err = d.publishOnce(ctx, m)
		return err
	}
	err = untilDecided(ctx, func() error { return d.useReserve(ctx, write(), write) })
	return p, err
}

// publishWithoutReserve is publish for a message that must not use the account's reserve.
func (d *Driver) publishWithoutReserve(ctx context.Context, m *nats.Msg) error {
	var p published
	err := untilDecided(ctx, func() (err error) {
		p, err = d.publishOnce(ctx, m)
		return err
	})
	return d.afterPublish(ctx, p, err)
}

// untilDecided repeats a write while another write to its subject is on the way to the replicas.
func untilDecided(ctx context.Context, write func() error) error {
	for try, began := 0, time.Now(); ; try++ {
		err := write()
		if !isAPIError(err, codeWriteInProgress) || time.Since(began) > requestTimeout {
			return err
		}
		if err := writeBackoff(ctx, try); err != nil {
			return err
		}
	}
}

// writeBackoff waits before the next try of a write that collided with another write.
func writeBackoff(ctx context.Context, try int) error {
	return pause(ctx, connect.Between(time.Millisecond, 50*time.Millisecond, try))
}

func (d *Driver) publishOnce(ctx context.Context, m *nats.Msg) (p published, err error) {
	if d.o.Domain != "" && strings.HasPrefix(m.Subject, "$KV.") {
		// The server does not forward $KV subjects to another domain.
		m = &nats.Msg{Subject: d.apiSubject(m.Subject), Header: m.Header, Data: m.Data}
	}
	ctx, done := d.boundRequest(ctx)
	answer, err := d.nc.RequestMsgWithContext(ctx, m)
	if err = done(err); err != nil {
		return p, err
	}
	switch err := json.Unmarshal(answer.Data, &p); {
	case err != nil:
		return p, fmt.Errorf("the server's answer cannot be read: %w", err)
	case p.Error != nil:
		return p, p.Error
	case p.Stream == "":
		return p, fmt.Errorf("%q was answered by something that is not a stream", m.Subject)
	}
	return p, nil
}
