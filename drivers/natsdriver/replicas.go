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
)

const (
	// usualReplicas is how many copies a cluster keeps of each stream if the configuration does not say.
	usualReplicas = 3
	// peerWait is how long the creation of a stream waits for the nodes of a cluster that has just started.
	peerWait = 10 * time.Second
)

// Error codes for streams that the server cannot place.
const (
	codeNoPeers      = 10005
	codeNotClustered = 10074
)

var _ drivers.Replicator = (*Driver)(nil)

// tooFewNodes reports whether the cluster can never keep that many copies: it has fewer nodes, or there is no
// cluster. If the server gives a reason for which it passed over nodes, such as "peer offline", they may return.
func tooFewNodes(err error) bool {
	var e *jetstream.APIError
	return errors.As(err, &e) && (e.ErrorCode == codeNotClustered ||
		e.ErrorCode == codeNoPeers && e.Description == "no suitable peers for placement")
}

func awaitsNodes(err error) bool {
	var e *jetstream.APIError
	return errors.As(err, &e) && e.ErrorCode == codeNoPeers && !tooFewNodes(err)
}

// createStream creates a stream with the configured number of replicas. Without one it has three replicas if the
// cluster has as many nodes, and otherwise one.
func (d *Driver) createStream(ctx context.Context, c jetstream.StreamConfig) (jetstream.Stream, error) {
	c.Replicas = cmp.Or(d.o.Replicas, usualReplicas)
	for began := time.Now(); ; {
		s, err := d.js.CreateStream(ctx, c)
		switch {
		case tooFewNodes(err) && d.o.Replicas == 0 && c.Replicas > 1:
			c.Replicas = 1
		case tooFewNodes(err):
			return nil, fmt.Errorf("%w: replicas is %d, and the cluster has fewer nodes", err, c.Replicas)
		case refusedWith(err, codeSizeRequired):
			return nil, fmt.Errorf("%w: set queue_size and store_size for the broker", err)
		case awaitsNodes(err) && time.Since(began) < peerWait:
			if err := pause(ctx, 250*time.Millisecond); err != nil {
				return nil, err
			}
		default:
			return s, err
		}
	}
}

// pause waits for d, or returns ctx's error when ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// clustered reports whether a stream is on a cluster. A single server reports no name for it.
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

// replicate adds replicas to a stream. The result is empty if the stream has enough, or if others made it.
func (d *Driver) replicate(ctx context.Context, name string, dry bool) (none drivers.Replicas, err error) {
	s, err := d.stream(ctx, name)
	if err != nil {
		return none, err
	}
	want, info := cmp.Or(d.o.Replicas, usualReplicas), s.CachedInfo()
	if !ours(info.Config.Metadata) || !replicable(info) || info.Config.Replicas >= want {
		return none, nil
	}
	found := drivers.Replicas{Name: name, Has: info.Config.Replicas, Wanted: want}
	if dry {
		return found, nil
	}
	info.Config.Replicas = want
	_, err = d.js.UpdateStream(ctx, info.Config)
	if tooFewNodes(err) {
		return none, fmt.Errorf("the cluster has fewer than %d nodes: %w", want, err)
	}
	if err != nil {
		return none, err
	}
	return found, nil
}

// replicable reports whether a stream is on a cluster that can have other nodes. A single leaf node reports a cluster
// too, which is named after itself.
func replicable(info *jetstream.StreamInfo) bool {
	return clustered(info) && (info.Cluster.Name != info.Cluster.Leader || info.Config.Replicas > 1)
}
