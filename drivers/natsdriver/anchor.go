package natsdriver

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// On a cluster, each node has a list of the messages that are delayed or in flight. A node that was killed gets the
// leader's list when it comes back. nats-server 2.15 ignores the leader's list if that list begins with an older
// message than the node's own list. This can happen, because the node may already have removed messages that ended
// meanwhile. The node then does not know what was delivered while it was away. If it becomes the leader, it deletes
// these messages as finished.
//
// So each queue on a cluster has an anchor: a message that is delayed for ever. The lists of all nodes begin with the
// anchor.

// anchorEnd is when the anchor's delay ends. An older host that knows nothing of anchors treats the anchor like any
// other delayed message.
var anchorEnd = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)

// anchor returns the anchor's subject, which no job can have. It returns "" if the queue's subject leaves no room for a
// separate subject.
func (n names) anchor() string {
	t := targetOf(n.subject)
	if !t.exact && !t.none {
		return t.prefix + "=anchor"
	}
	return ""
}

// anchored reports whether the stream can have an anchor.
func (st *streamSetup) anchored(s *jetstream.StreamInfo) bool {
	return s.Config.Replicas > 1 && s.Config.Retention != jetstream.LimitsPolicy && st.n.anchor() != ""
}

// findAnchor returns the stream's anchor, or nil if it has none.
func (st *streamSetup) findAnchor(ctx context.Context, s *jetstream.StreamInfo) (*storedMessage, error) {
	if !st.anchored(s) {
		return nil, nil
	}
	m, err := st.d.rawMessage(ctx, st.n.stream, lastOf(st.n.anchor()))
	if isAPIError(err, codeNoMessage) {
		return nil, nil
	}
	return m, wrap(err, "read the anchor")
}

// setAnchor stores an anchor if the stream needs an anchor and has none. It leaves streams alone that guesthand did not
// create, because other programs that read them would receive the anchor. checkAnchor warns about those streams.
func (st *streamSetup) setAnchor(ctx context.Context, s *jetstream.StreamInfo) error {
	if !st.anchored(s) || !ours(s.Config.Metadata) || !st.mayConfigure() {
		return nil
	}
	found, err := st.findAnchor(ctx, s)
	if found != nil || err != nil {
		return err
	}
	m := nats.NewMsg(st.n.anchor())
	m.Header[abi.HeaderNotBefore] = []string{anchorEnd.Format(time.RFC3339)}
	m.Header[headerExpectSubjectSeq] = []string{"0"}
	_, err = st.d.publish(ctx, m)
	if isConflict(err) { // another host has stored the anchor first
		return nil
	}
	return wrap(err, "store the anchor")
}

// checkAnchor adds a warning if the stream needs an anchor and this host cannot store it. A stream that keeps finished
// messages needs no anchor.
func (st *streamSetup) checkAnchor(ctx context.Context, s *jetstream.StreamInfo) {
	const risk = "nats-server can lose its delayed and running messages if nodes are killed repeatedly"
	switch {
	case s.Config.Replicas <= 1 || st.keepsFinished:
	case st.n.anchor() == "":
		st.auditor.addFinding(true, "stream %s cannot have an anchor with the subject %s, so %s: use a subject that ends in .>",
			st.n.stream, st.n.subject, risk)
	case !ours(s.Config.Metadata) || !st.o.Create:
		if found, err := st.findAnchor(ctx, s); err != nil {
			st.auditor.addFinding(false, "stream %s: %v", st.n.stream, err)
		} else if found == nil {
			st.auditor.addFinding(true, "stream %s has no anchor, so %s: add one with: nats pub %s anchor",
				st.n.stream, risk, drivers.ShellWord(st.n.anchor()))
		}
	}
}

// delayAnchor removes the anchor from a batch and delays it again.
func (rc *receiver) delayAnchor(ctx context.Context, batch []arrival) []arrival {
	return slices.DeleteFunc(batch, func(a arrival) bool {
		if rc.anchor == "" || a.msg.Subject != rc.anchor {
			return false
		}
		if err := rc.d.putBack(ctx, a.msg.Reply, time.Until(anchorEnd)); err != nil {
			rc.log.Debug("could not delay the anchor, it comes again after its lease", slog.Any("error", err))
		}
		return true
	})
}
