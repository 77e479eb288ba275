package pgdriver

import (
	"context"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

const (
	replyKeep = 10 * time.Minute // how long an unread answer is kept
	maxReply  = 100              // how many answers are kept for one address
	// maxAddress is the longest address, in bytes. It must fit into a notification.
	maxAddress = 1000
)

// replyChannel returns the channel for notifications of new answers. Their payload is the address. Like the schema's,
// its name must not exceed 63 bytes.
func (d *Driver) replyChannel() string { return d.o.Schema[:min(len(d.o.Schema), 55)] + "_replies" }

// Reply implements drivers.Replier. It stores the answer in the table replies under the message's address, which can
// be any text, and notifies the reader.
func (q *queue) Reply(ctx context.Context, d *drivers.Delivery, r drivers.Reply) error {
	what := fmt.Sprintf("reply to %q", d.ReplyTo)
	switch {
	case q.closing.Load():
		return drivers.ErrClosed
	case d.ReplyTo == "" || len(d.ReplyTo) > maxAddress || !isText(d.ReplyTo):
		return fmt.Errorf("%s: an address is UTF-8 text of 1 to %d bytes: %w", what, maxAddress, drivers.ErrInvalid)
	case len(r.Payload) > MaxPayload:
		return fmt.Errorf("%s of %d bytes, the driver takes %d: %w", what, len(r.Payload), MaxPayload, drivers.ErrTooLarge)
	}
	payload := r.Payload
	if payload == nil {
		payload = []byte{}
	}
	return q.d.wrap(what, q.d.handlers.Do(ctx, func() error {
		_, err := q.d.exec(ctx, q.d.sql.reply, d.ReplyTo, clean(d.ID), clean(r.Outcome), payload,
			replyKeep.Microseconds(), q.d.replyChannel())
		if err == nil {
			_, err = q.d.exec(ctx, q.d.sql.trimReplies, d.ReplyTo, maxReply)
		}
		return err
	}))
}
