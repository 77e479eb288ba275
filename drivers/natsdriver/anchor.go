package natsdriver

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"

	"github.com/guesthand/guesthand/abi"
)

// On a cluster, each node has a list of the messages that are delayed or in flight. A node that was killed gets the
// leader's list when it comes back. nats-server 2.15 ignores that list if it begins with an older message than the
// node's own, which can happen, because the node may already have removed messages that ended meanwhile. Then it does
// not know what was delivered while it was away, and if it becomes the leader, it deletes these messages as finished.
//
// So each queue on a cluster has an anchor, a message that is delayed for ever. All lists begin with it.

// anchorEnd is when the anchor's delay ends. Hosts that do not know it delay it like any other message.
var anchorEnd = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)

// anchor returns the anchor's subject, or "" if all messages of the queue have the same subject. No job has it.
func (n names) anchor() string {
	if t := targetOf(n.subject); !t.exact && !t.none {
		return t.prefix + "=anchor"
	}
	return ""
}

// anchored reports whether the stream can have an anchor.
func (q *queue) anchored(s *jetstream.StreamInfo) bool {
	return s.Config.Replicas > 1 && s.Config.Retention != jetstream.LimitsPolicy && q.n.anchor() != ""
}

// findAnchor returns the stream's anchor, or nil if it has none.
func (q *queue) findAnchor(ctx context.Context, s *jetstream.StreamInfo) (*storedMessage, error) {
	if !q.anchored(s) {
		return nil, nil
	}
	m, err := q.d.rawMessage(ctx, q.n.stream, lastOf(q.n.anchor()))
	if isAPIError(err, codeNoMessage) {
		return nil, nil
	}
	return m, wrap(err, "read the anchor")
}

// setAnchor stores an anchor if the stream needs one. In a stream that others made, their own readers would get it,
// so that is left to them: see checkAnchor.
func (q *queue) setAnchor(ctx context.Context, s *jetstream.StreamInfo) error {
	if !q.anchored(s) || !ours(s.Config.Metadata) || !q.mayConfigure() {
		return nil
	}
	found, err := q.findAnchor(ctx, s)
	if found != nil || err != nil {
		return err
	}
	m := nats.NewMsg(q.n.anchor())
	m.Header[abi.HeaderNotBefore] = []string{anchorEnd.Format(time.RFC3339)}
	m.Header[headerExpectSubjectSeq] = []string{"0"}
	_, err = q.d.publish(ctx, m)
	if isConflict(err) { // another host was faster
		return nil
	}
	return wrap(err, "store the anchor")
}

// checkAnchor warns of a stream that needs an anchor and does not get one from this host. A stream that keeps finished
// messages needs none.
func (q *queue) checkAnchor(ctx context.Context, s *jetstream.StreamInfo) {
	const risk = "nats-server can lose its delayed and running messages if nodes are killed repeatedly"
	switch {
	case s.Config.Replicas <= 1 || q.limits:
	case q.n.anchor() == "":
		q.addFinding(true, "stream %s cannot have an anchor with the subject %s, so %s: use a subject that ends in .>",
			q.n.stream, q.n.subject, risk)
	case !ours(s.Config.Metadata) || !q.o.Create:
		if found, err := q.findAnchor(ctx, s); err != nil {
			q.addFinding(false, "stream %s: %v", q.n.stream, err)
		} else if found == nil {
			q.addFinding(true, "stream %s has no anchor, so %s: add one with: nats pub %s anchor",
				q.n.stream, risk, drivers.ShellWord(q.n.anchor()))
		}
	}
}

// keepAnchor removes the anchor from a batch and delays it again.
func (q *queue) keepAnchor(ctx context.Context, batch []arrival) []arrival {
	return slices.DeleteFunc(batch, func(a arrival) bool {
		if q.anchor == "" || a.msg.Subject != q.anchor {
			return false
		}
		if err := q.putBack(ctx, &token{reply: a.msg.Reply}, time.Until(anchorEnd)); err != nil {
			q.log.Debug("could not delay the anchor, it comes again after its lease", slog.Any("error", err))
		}
		return true
	})
}
