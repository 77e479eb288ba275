package natsdriver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

// minimumServer is the oldest server that does what the driver relies on: +TERM with a reason,
// and metadata of streams and consumers.
const minimumServer = "2.10.4"

const (
	defaultLease = 30 * time.Second
	// maxAckPending is -1, which sets no limit on the messages in flight. The server counts delayed messages as in
	// flight, so a queue would stop at any limit, such as the server's default of 1000.
	maxAckPending = -1
	connectWait   = 5 * time.Second
	closeWait     = 10 * time.Second
)

// Options say how to reach the server.
type Options struct {
	// URL is one address, or several addresses separated by commas. The default is nats://127.0.0.1:4222.
	URL string
	// Credentials is the path of a .creds file. User and Password are the alternative way to log in.
	Credentials    string
	User, Password string
	// TLS, if set, is used for every connection in place of the system's certificates.
	TLS *tls.Config
	// CA is the path of the authorities to trust in place of the system's. Cert and Key are the paths of a client
	// certificate and its key. All are PEM files, and are read again for each connection.
	CA, Cert, Key string
	// Domain is the JetStream domain to use, for example through a leaf node. If it is empty, the driver uses the
	// domain of the server at URL.
	Domain string
	// Name is the connection's name in the server's monitoring; default guesthand.
	Name string
	// Worker names this host in dead letters and logs.
	Worker string
	// Logger gets warnings and the errors of background work, which no caller receives. By default nothing is logged.
	Logger *slog.Logger

	// MaxDelay, if not 0, is the longest delay that the driver gives to the server at once. A message with a longer
	// delay comes back early and is delayed again. The server itself accepts any delay.
	MaxDelay time.Duration
	// PingEvery is how often the client pings the server. After two pings without an answer, the client considers the
	// connection dead and reconnects. The default is 5 s, so that this happens before a lease of 30 s ends.
	PingEvery time.Duration
	// InProcess, if set, connects to a server inside this process in place of URL.
	InProcess nats.InProcessConnProvider
	// InboxPrefix begins the subjects at which this connection receives answers. The default is _INBOX.
	InboxPrefix string
	// Replies lists the prefixes of further subjects that a message may name for its reply. Inboxes are always allowed.
	Replies []string
	// Readers, if set, returns how many clients subscribe to a subject. The driver does not send a reply that many
	// clients would receive.
	Readers func(subject string) int
	// Replicas is how many nodes of a cluster keep each stream; default 3 if there are as many nodes, else 1.
	Replicas int
	// QueueSize limits the bytes of each new stream of messages, and StoreSize the bytes of each other new stream. 0
	// means no limit.
	QueueSize, StoreSize int64
	// Moved makes the driver trust the attempt counts that Move has put into a message's header. Set it only if
	// producers cannot send that header.
	Moved bool
	// Merge says, by the name of a bucket, how Move combines a moved value with a value that this server already has
	// for the same key. The function returns the new value. In all other buckets the present value stays.
	Merge map[string]func(moved, present []byte) ([]byte, error)
	// AfterValues, if set, is called when Move has brought the values to this server, and before it brings any message.
	AfterValues func(ctx context.Context, from, to drivers.KeyValue) error
	// Admit, if set, is called with the size of each message before it is sent, and can refuse the message. continues
	// is true if a message that is already in a queue cannot end unless the new message is sent.
	Admit func(bytes int, continues bool) error
	// Space, if set, returns the capacity of the server's disk in bytes, and how many of them new messages may still take.
	Space func() (free, capacity int64)
	// Disk, if set, makes the driver wait until a write is on the server's disk. With LazyWrites, it waits only before it removes
	// what the write may replace.
	Disk       Disk
	LazyWrites bool
	// Keys, if set, remembers the keys of sent messages over a restart of the server.
	Keys Keys
	// Journal, if set, opens the journal in which a consumer's started messages are noted. An embedded server needs the
	// journal, because that server dies together with the worker.
	Journal func(stream, consumer string) (Journal, error)

	source drivers.Source // of the login for each new connection; may be nil
}

func (o Options) withDefaults() Options {
	o.URL = cmp.Or(o.URL, nats.DefaultURL)
	o.Name = cmp.Or(o.Name, "guesthand")
	o.InboxPrefix = cmp.Or(o.InboxPrefix, standardInbox)
	if o.PingEvery <= 0 {
		o.PingEvery = 5 * time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// Caps is what every NATS queue can do.
func Caps() drivers.Caps {
	return drivers.Caps{
		Granularity: time.Millisecond,
		Renewable:   true,
		ExactCounts: true,
		BrowseDead:  true,
		StableIDs:   true,
		Ordered:     true,
		DueFirst:    true,
		Durable:     true,
		Keys:        true,
		Priorities:  true,
		FindDelayed: true,
	}
}

// Driver is a connection to a NATS server or cluster.
type Driver struct {
	o   Options
	nc  *nats.Conn
	js  jetstream.JetStream
	log *slog.Logger
	// cluster is true if the server is a node of a cluster. It is also true with Options.Domain, because the driver
	// cannot see whether that domain is a cluster.
	cluster bool
	// link is replaced when the connection breaks; see [link].
	link atomic.Pointer[link]
	// outage is nil while the connection works. The client's callbacks write it.
	outage atomic.Pointer[outage]
	// denied is the server's last refusal for lack of a permission, or nil. The client's callback writes it.
	denied atomic.Pointer[denial]
	// ended is closed when the client has closed the connection permanently.
	ended chan struct{}

	queues  queues.Set[*queue]
	reserve reserve
	copiers copiers
	// These streams have writes that were confirmed without a sync, and ends of messages; see sync.go.
	lazyWrites, lazyEnds unsynced
	// account is the account as Open found it, and replicas is how many a new stream asks for.
	account  *jetstream.AccountInfo
	replicas int

	mu       sync.Mutex
	sessions map[string]*session
}

var _ drivers.Driver = (*Driver)(nil)

// Open connects. It fails if the server cannot be reached before ctx ends, has no JetStream, or is older than
// minimumServer. Later the connection is restored automatically.
func Open(ctx context.Context, o Options) (*Driver, error) {
	o = o.withDefaults()
	d := &Driver{
		o: o, log: o.Logger, ended: make(chan struct{}),
		sessions: map[string]*session{},
	}
	d.link.Store(newLink())
	if err := d.connect(ctx); err != nil {
		return nil, err
	}
	err := d.check(ctx)
	if err == nil {
		err = d.repeatDeletions(ctx)
	}
	if err != nil {
		d.nc.Close()
		return nil, d.withDenial(err)
	}
	return d, nil
}

func (d *Driver) connect(ctx context.Context) error {
	wait := connectWait
	if d.o.InProcess != nil { // an embedded server cannot be unreachable, only slow
		wait *= 6
	}
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline))
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("connect to NATS: %w", err)
	}
	opts := []nats.Option{
		nats.Name(d.o.Name), nats.Timeout(max(wait, time.Millisecond)),
		nats.MaxReconnects(-1), nats.CustomReconnectDelay(d.beforeReconnect), nats.IgnoreAuthErrorAbort(),
		nats.ReconnectErrHandler(func(_ *nats.Conn, err error) { d.reconnectFailed(err) }),
		// Never buffer while the connection is down: a put-back sent after the lease has ended would take the
		// message away from its next worker.
		nats.ReconnectBufSize(-1),
		nats.PingInterval(d.o.PingEvery), nats.MaxPingsOutstanding(2),
		nats.DisconnectErrHandler(d.disconnected), nats.ReconnectHandler(d.reconnected),
		nats.ClosedHandler(func(*nats.Conn) { close(d.ended) }),
		nats.ErrorHandler(d.asyncError), nats.CustomInboxPrefix(d.o.InboxPrefix + requestInbox),
	}
	servers, login := d.o.login()
	opts = append(opts, login...)
	if d.o.TLS != nil {
		opts = append(opts, nats.Secure(d.o.TLS))
	}
	if d.o.CA != "" || d.o.Cert != "" {
		opts = append(opts, d.o.tlsFiles())
	}
	if d.o.Credentials != "" {
		opts = append(opts, nats.UserCredentials(d.o.Credentials))
	}
	if d.o.InProcess != nil {
		opts = append(opts, nats.InProcessServer(d.o.InProcess))
	}
	nc, err := d.o.dial(servers, opts)
	if err != nil {
		return fmt.Errorf("connect to NATS at %s: %w", d.where(), err)
	}
	d.nc = nc
	answerWait := confirmWait
	d.cluster = nc.ConnectedClusterName() != "" || d.o.Domain != ""
	if d.cluster {
		answerWait = repeatWait
	}
	jsOpts := []jetstream.JetStreamOpt{jetstream.WithPublishAsyncMaxPending(sendWindow),
		jetstream.WithPublishAsyncTimeout(answerWait), jetstream.WithDefaultTimeout(requestTimeout)}
	if d.o.Domain == "" {
		d.js, err = jetstream.New(nc, jsOpts...)
	} else {
		d.js, err = jetstream.NewWithDomain(nc, d.o.Domain, jsOpts...)
	}
	if err != nil {
		nc.Close()
		return fmt.Errorf("JetStream: %w", err)
	}
	return nil
}

// where returns the server's address without secrets, for error texts and logs.
func (d *Driver) where() string {
	if d.o.InProcess != nil {
		return "the embedded server"
	}
	var out []string
	for u := range strings.SplitSeq(d.o.URL, ",") {
		out = append(out, connect.WithoutSecrets(strings.TrimSpace(u)))
	}
	return strings.Join(out, ", ")
}

// check refuses a server that lacks JetStream, or that is so old that it would accept the driver's settings and then
// ignore them. It also reads the account's limits.
func (d *Driver) check(ctx context.Context) error {
	v := d.nc.ConnectedServerVersion()
	if !connect.AtLeast(v, minimumServer) {
		return fmt.Errorf("the NATS server at %s is version %s; guesthand needs %s or newer, "+
			"since older ones silently ignore rejections and metadata: upgrade nats-server", d.where(), v,
			minimumServer)
	}
	if !d.nc.HeadersSupported() {
		return fmt.Errorf("the NATS server at %s does not support headers", d.where())
	}
	account, err := withRetries(ctx, d.js.AccountInfo)
	if err != nil {
		missing := errors.Is(err, jetstream.ErrJetStreamNotEnabled) ||
			errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount)
		switch {
		case missing && d.o.Domain != "":
			return fmt.Errorf("the NATS server at %s does not reach the JetStream domain %s for this account: "+
				"check the name, and that the leaf node is connected: %w", d.where(), d.o.Domain, err)
		case missing:
			return fmt.Errorf("the NATS server at %s has no JetStream for this account: start it with -js, "+
				"enable it for the account, or set domain if the server is a leaf node: %w", d.where(), err)
		}
		return fmt.Errorf("JetStream at %s: %w", d.where(), err)
	}
	d.account = account
	d.replicas = cmp.Or(d.o.Replicas, defaultReplicas(account))
	d.reserve.needed = account.Limits.MaxStore > 0 || len(account.Tiers) > 0
	return nil
}

func (d *Driver) disconnected(nc *nats.Conn, err error) {
	d.outage.Store(&outage{nc: nc})
	d.link.Swap(newLink()).sever()
	if d.queues.Closed() {
		return
	}
	for _, q := range d.queues.All() {
		q.noteTrouble()
	}
	d.log.Warn("connection to NATS lost, reconnecting", slog.String("server", d.where()), slog.Any("error", err))
}

func (d *Driver) reconnected(nc *nats.Conn) {
	d.outage.Store(nil)
	d.log.Info("connection to NATS is back", slog.String("server", nc.ConnectedUrlRedacted()))
	for _, q := range d.queues.All() {
		q.pump.reconnected()
	}
}

func (d *Driver) asyncError(_ *nats.Conn, _ *nats.Subscription, err error) {
	if errors.Is(err, nats.ErrBadHeaderMsg) {
		return // Receive hands such a message out as Broken
	}
	if errors.Is(err, nats.ErrPermissionViolation) {
		d.denied.Store(&denial{err.Error(), time.Now()})
	}
	d.log.Warn("the NATS client reports an error", slog.Any("error", err))
}

// OpenQueue implements drivers.Driver.
func (d *Driver) OpenQueue(ctx context.Context, o drivers.QueueOptions) (drivers.Queue, error) {
	q, err := d.queues.Open(ctx, o, d.o.Worker, d.newQueue)
	if err != nil {
		return nil, d.withDenial(err)
	}
	q.priorities.noticeLevels(ctx, q.streams.config)
	return q.withSubqueues(ctx)
}

// Ping implements drivers.Driver. On a cluster, the connected node may work while the nodes that keep a queue are down,
// so Ping also checks each open queue.
func (d *Driver) Ping(ctx context.Context) error {
	if d.queues.Closed() {
		return drivers.ErrClosed
	}
	if !d.nc.IsConnected() {
		return fmt.Errorf("NATS at %s: %w", d.where(), d.explain(nats.ErrDisconnected))
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := d.nc.FlushWithContext(ctx); err != nil {
		return fmt.Errorf("NATS at %s: %w", d.where(), err)
	}
	if !d.cluster {
		return nil
	}
	qs := d.queues.All()
	return inParallel(len(qs), func(i int) error { return qs[i].ping(ctx) })
}

// Close implements drivers.Driver.
func (d *Driver) Close(ctx context.Context) error {
	if !d.queues.Shut() {
		return nil
	}
	err := d.queues.Close(ctx)
	d.nc.Close()
	select {
	case <-d.ended:
	case <-ctx.Done():
	}
	return err
}

// Abandon closes the connection without giving anything back, as if the process had died. It is for tests of
// crashes.
func (d *Driver) Abandon() {
	d.queues.Shut()
	for _, q := range d.queues.All() {
		q.abandon()
	}
	d.nc.Close()
	<-d.ended
}
