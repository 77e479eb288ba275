package embeddeddriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/natsdriver"
)

const (
	quorumPoll = 50 * time.Millisecond
	// quorumQuiet is how long the start waits for other hosts before it says so.
	quorumQuiet = 3 * time.Second
	// importRoom is how much larger a message of a single host can be here. It comes with its counts as headers.
	importRoom = 64 << 10
	// handshake is how long two hosts may take to agree on encryption, in seconds.
	handshake = 10
)

// node is this host's part in a cluster.
type node struct {
	name, self string
	peers      []string
	trust      *trust
}

func newNode(ctx context.Context, o Options) (n *node, err error) {
	n = &node{self: o.Self, peers: o.Peers}
	if n.self == "" {
		if n.self, err = findSelf(ctx, o.Peers); err != nil {
			return nil, err
		}
	}
	if n.name, err = nodeName(o.Dir, n.self); err != nil {
		return nil, err
	}
	n.trust, err = newTrust(o.Secret)
	return n, err
}

// join makes the server one of the cluster's. It opens routes only if clients can connect too, so DontListen is not
// possible.
func (n *node) join(opts *server.Options) {
	_, port := splitPeer(n.self)
	host := bindHost(n.self)
	opts.ServerName = n.name
	opts.MaxPayload += importRoom
	opts.DontListen, opts.Host, opts.Port = false, host, port+1
	opts.TLSConfig, opts.TLSTimeout = n.trust.tls, handshake
	opts.Cluster = server.ClusterOpts{Name: "guesthand", Host: host, Port: port, NoAdvertise: true,
		TLSConfig: n.trust.tls, TLSTimeout: handshake}
	for _, p := range n.peers {
		opts.Routes = append(opts.Routes, &url.URL{Scheme: "nats-route", Host: p})
	}
}

// awaitQuorum waits until more than half of the hosts are there. It returns false if ctx ends before.
func (n *node) awaitQuorum(ctx context.Context, s *server.Server, log *slog.Logger) bool {
	began, told := time.Now(), false
	for ; metaError(s) != ""; connect.Sleep(ctx, quorumPoll) {
		if ctx.Err() != nil {
			return false
		}
		if !told && time.Since(began) > quorumQuiet {
			told = true
			log.Warn("waiting until more than half of the cluster's hosts are there, or all of them if the cluster is new",
				slog.String("self", n.self), slog.Any("reached", reached(s)), slog.Any("peers", n.peers))
		}
	}
	if told {
		log.Info("the cluster can work", slog.Any("reached", reached(s)))
	}
	return true
}

// metaError returns why this host does not know the state of its cluster, or "".
func metaError(s *server.Server) string {
	return s.Healthz(&server.HealthzOptions{JSMetaOnly: true}).Error
}

// reached returns the other hosts that this one has a connection to.
func reached(s *server.Server) []string {
	var peers []string
	routes, err := s.Routez(nil)
	if err != nil {
		return nil
	}
	for _, r := range routes.Routes {
		if p := peerOf(r.RemoteName); !slices.Contains(peers, p) {
			peers = append(peers, p)
		}
	}
	slices.Sort(peers)
	return peers
}

// silentAfter is how long a member may miss the leader's heartbeats, which come each second.
const silentAfter = 5 * time.Second

// Absent returns the members of the cluster that this host has no connection to, and how many more the cluster can lose. The leader
// also knows a member that hangs, or that has come back with an empty disk and was not replaced. Absent asks no other host.
func (d *Driver) Absent() (peers []string, spare int) {
	if d.server == nil || !d.o.clustered() {
		return nil, 0
	}
	s := d.server.Load()
	there := append(reached(s), peerOf(s.Name()))
	// The setting peers may still name a host that was replaced, so only its length is certain.
	lost := max(0, len(d.o.Peers)-len(there))
	if lost > 0 {
		peers = slices.DeleteFunc(slices.Clone(d.o.Peers), func(p string) bool { return slices.Contains(there, p) })
	}
	if info, err := s.Jsz(nil); err == nil && info.Meta != nil && info.Meta.Leader == s.Name() {
		var silent []string
		for _, r := range info.Meta.Replicas {
			if r.Offline || r.Active > silentAfter || r.Active == 0 && !r.Current {
				silent = append(silent, peerOf(r.Name))
			}
		}
		if len(silent) > lost {
			peers, lost = silent, len(silent)
		}
	}
	slices.Sort(peers)
	return peers, (len(d.o.Peers)-1)/2 - lost
}

// Ping implements drivers.Driver. It also fails while the store takes no messages, and in a cluster while this host and
// those it reaches are not enough to store anything.
func (d *Driver) Ping(ctx context.Context) error {
	if d.server != nil {
		if err := d.admit(0, false); err != nil {
			return err
		}
	}
	if d.server != nil && d.o.clustered() {
		others := reached(d.server.Load())
		if there := 1 + len(others); 2*there <= len(d.o.Peers) {
			return fmt.Errorf("the cluster cannot work: more than half of its %d hosts must be there, and this one reaches %s",
				len(d.o.Peers), orNone(others))
		}
		if why := metaError(d.server.Load()); why != "" {
			return fmt.Errorf("the hosts of the cluster have not agreed on a leader yet, or this one is not up to date: %s", why)
		}
	}
	return d.Driver.Ping(ctx)
}

func orNone(peers []string) string {
	if len(peers) == 0 {
		return "none"
	}
	return strings.Join(peers, ", ")
}

// visit connects to a cluster as a client.
func visit(ctx context.Context, o Options) (*Driver, error) {
	t, err := newTrust(o.Secret)
	if err != nil {
		return nil, err
	}
	client := o.client(t.password)
	client.URL, client.TLS = clientURLs(o.Peers), t.tls
	d := &Driver{o: o}
	if err := d.connect(ctx, client); err != nil {
		return nil, err
	}
	return d, nil
}

// connect connects the host to the server. A cluster that has just elected its leader may leave the first question
// without an answer, so each attempt is short.
func (d *Driver) connect(ctx context.Context, o natsdriver.Options) error {
	return d.untilReady(ctx, func() (err error) {
		attempt := ctx
		if d.o.clustered() {
			var cancel context.CancelFunc
			attempt, cancel = context.WithTimeout(ctx, connectWait)
			defer cancel()
		}
		d.Driver, err = natsdriver.Open(attempt, o)
		return err
	})
}

func clientURLs(peers []string) string {
	urls := make([]string, len(peers))
	for i, p := range peers {
		urls[i] = "tls://" + clientAddress(p)
	}
	return strings.Join(urls, ",")
}

// OpenQueue implements drivers.Driver. A cluster can create a queue only while as many hosts are there as the queue has
// copies, so OpenQueue waits for them.
func (d *Driver) OpenQueue(ctx context.Context, o drivers.QueueOptions) (q drivers.Queue, err error) {
	err = d.untilReady(ctx, func() error {
		q, err = d.Driver.OpenQueue(ctx, o)
		return err
	})
	return q, err
}

// OpenBucket implements drivers.KeyValue. It waits as OpenQueue does.
func (d *Driver) OpenBucket(ctx context.Context, o drivers.BucketOptions) (b drivers.Bucket, err error) {
	err = d.untilReady(ctx, func() error {
		b, err = d.Driver.OpenBucket(ctx, o)
		return err
	})
	return b, err
}

const (
	// openAgain is the time between two attempts to open something while a cluster forms or elects a leader.
	openAgain = 500 * time.Millisecond
	// openQuiet is how long it does so before it says so. Three hosts that start together take some seconds.
	openQuiet = 10 * time.Second
	// visitPatience is how long a command tries.
	visitPatience = 20 * time.Second
)

// untilReady repeats open while the cluster has too few hosts for what it has to create, or no leader.
func (d *Driver) untilReady(ctx context.Context, open func() error) error {
	began, told := time.Now(), false
	for ; ; connect.Sleep(ctx, openAgain) {
		err := open()
		if !d.o.clustered() || !unready(err) || ctx.Err() != nil || d.o.Visit && time.Since(began) > visitPatience {
			return err
		}
		if !told && time.Since(began) > openQuiet {
			told = true
			d.o.Logger.Warn("the cluster is not ready for this queue or its values, trying again. "+
				"To create them, it needs three hosts", slog.Any("peers", d.o.Peers), slog.Any("error", err))
		}
	}
}

// Error codes of the server for a stream that has no place, or while there is no leader.
const (
	codeNoPeers     = 10005
	codeUnavailable = 10008
	codeNoResources = 10023
)

// unready reports whether an error may be over once more hosts are there, or once they have a leader.
func unready(err error) bool {
	var e *jetstream.APIError
	if errors.As(err, &e) {
		return slices.Contains([]jetstream.ErrorCode{codeNoPeers, codeUnavailable, codeNoResources}, e.ErrorCode)
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrNoResponders) ||
		errors.Is(err, nats.ErrTimeout) || errors.Is(err, jetstream.ErrNoStreamResponse)
}
