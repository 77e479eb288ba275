package natsdriver

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// The first version of guesthand used a message's key without its job as the NATS message id; this is the former form.
// To find duplicates across an upgrade, the driver must look up former ids, and NATS has no request for that. So the
// driver publishes a probe: an empty message with the former id and a condition that cannot hold. The server looks for
// duplicates before it checks conditions. So it either reports a duplicate or refuses the probe, and it never stores
// the probe.

const (
	// impossibleCondition is the value of both conditions of a probe: the id of the stream's last message, and a
	// rollup. Both are needed. Newer clusters check only the rollup before they replicate a message, and nats-server
	// 2.10 does not answer an invalid rollup.
	impossibleCondition = "probe"
	// defaultWindow is the server's default for a stream's duplicate window.
	defaultWindow = 2 * time.Minute
	// metaKeys is the metadata key that marks a stream which was created by a version that sends keys with their jobs.
	// Such a stream starts without keys in the former form.
	metaKeys = "guesthand-keys"
)

// formerKeys decides whether Send must probe for keys in the former form. Probes are needed for one duplicate window
// after the queue was opened, unless the setup rules former keys out. They are needed for another window whenever a
// message shows that an older host still sends.
type formerKeys struct {
	// seen is when a key in the former form was last seen or suspected, or nil if that never happened. The setup, Receive
	// and Send write it.
	seen atomic.Pointer[time.Time]
}

func (f *formerKeys) note() {
	now := time.Now()
	f.seen.Store(&now)
}

func (f *formerKeys) forget() { f.seen.Store(nil) }

func (f *formerKeys) possible(window time.Duration) bool {
	if window <= 0 {
		window = defaultWindow
	}
	seen := f.seen.Load()
	return seen != nil && time.Since(*seen) < window
}

// watch notes the time if a delivery has a key in the former form, which shows that an older host still sends.
func (f *formerKeys) watch(d *drivers.Delivery) {
	if d.Key != "" && nats.Header(d.Headers).Get(headerMsgID) == keyNamespace+d.Key {
		f.note()
	}
}

// markFormerDuplicates marks each message as a duplicate whose key the stream has in the former form, so that the
// message is not sent. If a probe gets no answer, the message is sent: a duplicate is better than a refusal.
func (sn *sender) markFormerDuplicates(ctx context.Context, ms []*outgoing) {
	if !sn.former.possible(sn.streams.window) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	probes := map[*outgoing]jetstream.PubAckFuture{}
	for _, m := range ms {
		key := records.FormerKey(m.key)
		if m.err != nil || m.ack != nil || key == "" {
			continue
		}
		sn.d.awaitConnection(ctx, requestTimeout)
		probe, err := sn.publish(ctx, &nats.Msg{Subject: m.msg.Subject,
			Header: nats.Header{headerMsgID: {keyNamespace + key}, headerRollup: {impossibleCondition},
				jetstream.ExpectedLastMsgIDHeader: {impossibleCondition}}})
		if err != nil {
			sn.logUnprobed(err)
			break
		}
		probes[m] = probe
	}
	for m, probe := range probes {
		var refused *jetstream.APIError
		switch ack, err := confirmed(ctx, probe); {
		case err == nil && ack.Duplicate && ack.Sequence > 0:
			// A cluster can report the id of an earlier probe as a duplicate, with the sequence 0.
			m.ack = ack
			m.tries = 1
			sn.former.note()
		case err != nil && !errors.As(err, &refused):
			sn.logUnprobed(err)
		}
	}
}

func (sn *sender) logUnprobed(err error) {
	sn.log.Debug("could not look for a key of an older host", slog.Any("error", err))
}
