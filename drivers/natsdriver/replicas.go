package natsdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
)

const (
	// usualReplicas is how many copies a cluster keeps of each stream if the configuration does not say.
	usualReplicas = 3
	// peerWait is how long the creation of a stream waits for the nodes of a cluster that has just started.
	peerWait = 10 * time.Second
	// copyWait is how long Replicate waits for the new replicas of a stream, and copyTick how often it asks.
	copyWait = 30 * time.Minute
	copyTick = 200 * time.Millisecond
)

// Error codes for streams that the server cannot place.
const (
	codeNoPeers      = 10005
	codeNotClustered = 10074
)

var _ drivers.Replicator = (*Driver)(nil)

// tooFewNodes reports whether an error means that the cluster can never keep the requested number of replicas: it has
// fewer nodes, or the server runs alone. The server uses the same error code for nodes that are only offline and may
// return. It then adds a reason such as "peer offline" to the description, so the description has to decide.
func tooFewNodes(err error) bool {
	var e *jetstream.APIError
	return errors.As(err, &e) && (e.ErrorCode == codeNotClustered ||
		e.ErrorCode == codeNoPeers && e.Description == "no suitable peers for placement")
}

func awaitsNodes(err error) bool {
	var e *jetstream.APIError
	return errors.As(err, &e) && e.ErrorCode == codeNoPeers && !tooFewNodes(err)
}

// createStream creates a stream with the configured number of replicas. If no number is configured, the stream gets
// three replicas on a cluster with at least three nodes, unless the account has no tier for that, and otherwise one replica.
func (d *Driver) createStream(ctx context.Context, c jetstream.StreamConfig) (jetstream.Stream, error) {
	c.Replicas = d.replicas
	for began := time.Now(); ; {
		s, err := d.js.CreateStream(ctx, c)
		// A single server tests the account's limits for all replicas before it says that it has no other nodes.
		alone := tooFewNodes(err) || (!d.cluster && refusedWith(err, codeNoStorage, codeTooManyStreams))
		switch {
		case alone && d.o.Replicas == 0 && c.Replicas > 1:
			c.Replicas = 1
		case tooFewNodes(err):
			return nil, fmt.Errorf("%w: replicas is %d, and the cluster has fewer nodes", err, c.Replicas)
		case awaitsNodes(err) && time.Since(began) < peerWait:
			if err := pause(ctx, 250*time.Millisecond); err != nil {
				return nil, err
			}
		case err != nil:
			return nil, d.withRemedy(err, c)
		default:
			return s, d.afterSettings(ctx, c.Name)
		}
	}
}

// clustered reports whether a stream is on a cluster. A single server reports no cluster name.
func clustered(info *jetstream.StreamInfo) bool {
	return info.Cluster != nil && info.Cluster.Name != ""
}

// Replicate implements drivers.Replicator for all streams that guesthand made.
func (d *Driver) Replicate(ctx context.Context, dry bool) ([]drivers.Replicas, error) {
	var names []string
	lister := d.js.StreamNames(ctx)
	for name := range lister.Name() {
		names = append(names, name)
	}
	if err := lister.Err(); err != nil {
		return nil, fmt.Errorf("list the streams: %w", err)
	}
	slices.Sort(names)
	found := make([]drivers.Replicas, len(names))
	err := inParallel(len(names), func(i int) (err error) {
		found[i], err = d.replicate(ctx, names[i], dry)
		return wrap(err, "stream "+names[i])
	})
	return slices.DeleteFunc(found, func(r drivers.Replicas) bool { return r.Name == "" }), err
}

// replicate adds replicas to a stream, and waits until they have the stream's contents. The result is empty if the
// stream has enough replicas, or if guesthand did not create it.
func (d *Driver) replicate(ctx context.Context, name string, dry bool) (none drivers.Replicas, err error) {
	s, err := d.stream(ctx, name)
	if err != nil {
		return none, err
	}
	want := d.replicas
	info := s.CachedInfo()
	if !ours(info.Config.Metadata) || !replicable(info) || filled(info) >= want {
		return none, nil
	}
	found := drivers.Replicas{Name: name, Has: filled(info), Wanted: want}
	if dry {
		return found, nil
	}
	if info.Config.Replicas < want {
		info.Config.Replicas = want
		_, err = d.updateStream(ctx, info.Config)
	}
	if tooFewNodes(err) {
		return none, fmt.Errorf("the cluster has fewer than %d nodes: %w", want, err)
	}
	if err == nil {
		err = d.awaitCopies(ctx, s, want)
	}
	if err != nil {
		return none, err
	}
	return found, nil
}

// filled returns how many replicas of a stream have its contents. While the server is still adding replicas, that is
// the number before the change.
func filled(info *jetstream.StreamInfo) int {
	change := info.Cluster.Desired
	if change != nil && change.Origin != nil && change.Origin.Replicas > 0 {
		return min(change.Origin.Replicas, info.Config.Replicas)
	}
	return info.Config.Replicas
}

// awaitCopies waits until n nodes have a stream and its consumers.
func (d *Driver) awaitCopies(ctx context.Context, s jetstream.Stream, n int) error {
	ctx, cancel := context.WithTimeout(ctx, copyWait)
	defer cancel()
	for {
		// A request that fails also counts as missing, because the cluster may be electing leaders.
		missing := missingCopy(ctx, s, n)
		if missing == nil || errors.Is(missing, jetstream.ErrStreamNotFound) {
			return missing
		}
		if err := pause(ctx, copyTick); err != nil {
			return fmt.Errorf("stopped waiting for its replicas, which the cluster goes on filling: %w", missing)
		}
	}
}

// missingCopy returns nil if n nodes have a stream and its consumers, and otherwise what is missing.
func missingCopy(ctx context.Context, s jetstream.Stream, n int) error {
	info, err := withRetries(ctx, func(ctx context.Context) (*jetstream.StreamInfo, error) { return s.Info(ctx) })
	if err != nil {
		return err
	}
	if err := behind(info.Cluster, n); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	consumers := s.ListConsumers(ctx)
	for c := range consumers.Info() {
		if c.Config.Replicas == 0 { // 0 means that the consumer has as many replicas as its stream
			err = cmp.Or(err, wrap(behind(c.Cluster, n), "consumer "+c.Name))
		}
	}
	return cmp.Or(consumers.Err(), err)
}

// followerLag is how many writes a replica may lack while it keeps up. The leader confirms a write when most nodes have
// it, so under load the others are almost never current.
const followerLag = 32

// behind returns an error that says why a stream or a consumer does not have n complete replicas yet, or nil if it has
// them.
func behind(c *jetstream.ClusterInfo, n int) error {
	switch {
	case c == nil || c.Leader == "":
		return errors.New("it has no leader")
	case c.Desired != nil:
		// The server calls a new replica current as soon as it has the leader's log, even while it has no message.
		return errors.New("the cluster is still adding replicas")
	case len(c.Replicas)+1 < n:
		return fmt.Errorf("it has %d of %d replicas", len(c.Replicas)+1, n)
	}
	for _, r := range c.Replicas {
		if r.Offline || r.Pending || r.Active == 0 || !r.Current && (r.Lag == 0 || r.Lag > followerLag) {
			return fmt.Errorf("node %s has not caught up", r.Name)
		}
	}
	return nil
}

// replicable reports whether a stream is on a cluster that can have other nodes. A single leaf node also reports a
// cluster, but that cluster has the node's own name.
func replicable(info *jetstream.StreamInfo) bool {
	return clustered(info) && (info.Cluster.Name != info.Cluster.Leader || info.Config.Replicas > 1)
}

// pause is connect.Sleep with ctx's error.
func pause(ctx context.Context, d time.Duration) error {
	if !connect.Sleep(ctx, d) {
		return ctx.Err()
	}
	return nil
}
