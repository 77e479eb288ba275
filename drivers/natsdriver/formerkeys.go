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

// The first version of guesthand sent a key without its job. NATS has no request that looks up a message id, so the
// driver publishes a probe: an empty message with the former id and a condition that cannot hold. The server looks for
// duplicates first. So it either reports one or refuses the probe, and it never stores it.

const (
	// A probe has two such conditions: the id of the stream's last message, and a rollup. Newer clusters check only
	// the rollup before they replicate a message, and nats-server 2.10 does not answer an invalid rollup.
	impossibleCondition = "probe"
	// defaultWindow is the server's default for a stream's duplicate window.
	defaultWindow = 2 * time.Minute
	// metaKeys marks a stream whose creator sends keys with their jobs. The first version cannot have made it.
	metaKeys = "guesthand-keys"
)

// formerKeys knows how long the stream may still have keys in the former form: for one duplicate window after the
// queue was opened, unless the stream cannot have them or is not ours, and after each later sign of an older host.
type formerKeys struct {
	seen atomic.Pointer[time.Time] // nil if there was no sign; written by newQueue, Receive and Send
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

// watch notes a delivery that an older host has sent with a key.
func (f *formerKeys) watch(d *drivers.Delivery) {
	if d.Key != "" && nats.Header(d.Headers).Get(headerMsgID) == keyNamespace+d.Key {
		f.note()
	}
}

// markFormerDuplicates gives each message whose key the stream has in the former form the server's answer for a duplicate. If a
// probe gets no answer, its message is sent: a duplicate is better than a refusal.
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
		case err == nil && ack.Duplicate && ack.Sequence > 0: // a cluster can answer 0 for the id of an earlier probe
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
