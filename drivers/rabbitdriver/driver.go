package rabbitdriver

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

// minimumServer is the oldest server whose hold queues lose nothing: it has quorum queues with a time to live and
// dead-lettering at least once.
const minimumServer = "3.10"

const (
	defaultURL = "amqp://127.0.0.1:5672"
	closeWait  = 5 * time.Second
)

// Options say how to reach the broker.
type Options struct {
	// URL is one or several amqp or amqps addresses with commas between, tried in turn;
	// default amqp://127.0.0.1:5672. The path is the virtual host.
	URL string
	// User and Password replace those of the addresses.
	User, Password string
	// Name is the connections' name in the broker's management; default guesthand.
	Name string
	// Worker names this host in dead letters.
	Worker string
	// Logger takes what has no caller to go to; default none.
	Logger *slog.Logger
	// Replies begin the names of queues that a message may name for its answer, beside queues named by
	// the server.
	Replies []string
	// Heartbeat is how often the connections prove that they live; default 10 s. One that is
	// silent for three of them is given up.
	Heartbeat time.Duration
	// MaxDelay, if not 0, is the longest delay given to a hold queue, at least 1 s; longer
	// ones hop. The default is the longest that RabbitMQ takes, some 48 days.
	MaxDelay time.Duration

	takeEvery time.Duration // see expiry.go
	files     connect.TLSFiles
	source    drivers.Source // of the login for each new connection; may be nil
}

func (o Options) withDefaults() Options {
	o.URL = cmp.Or(o.URL, defaultURL)
	o.Name = cmp.Or(o.Name, "guesthand")
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.takeEvery <= 0 {
		o.takeEvery = takeEvery
	}
	if o.Heartbeat <= 0 {
		o.Heartbeat = heartbeat
	}
	return o
}

// current returns the options with the login that a new connection gets.
func (o Options) current() Options {
	if o.source != nil {
		now := o.source.Current()
		o.URL, o.User, o.Password = now.Text("url"), now.Text("user"), now.Text("password")
	}
	return o
}

// urls returns the addresses.
func (o Options) urls() []string {
	all := strings.Split(o.URL, ",")
	for i, u := range all {
		all[i] = strings.TrimSpace(u)
	}
	return all
}

// ClassicCaps is what a classic queue can do. After a crash of the broker it marks every message as redelivered, so
// there can be too many stalls.
func ClassicCaps() drivers.Caps {
	c := Caps()
	c.ExactCounts = false
	return c
}

// Caps is what a quorum queue can do.
func Caps() drivers.Caps {
	return drivers.Caps{
		MaxDelay:    holdTime(maxStep),
		Granularity: time.Second,
		Renewable:   true,
		ExactCounts: true,
		Durable:     true,
	}
}

// Driver is a pair of connections to a RabbitMQ broker.
type Driver struct {
	o     Options
	names connect.Names
	log   *slog.Logger

	// stop ends when the driver is closed, and with it the goroutines that keep the connections.
	stop    context.Context
	end     context.CancelFunc
	keeping sync.WaitGroup

	consuming  *link
	publishing *link
	publisher  *publisher

	queues queues.Set[*queue]
	isLost atomic.Bool // the loss of a connection was logged, the return of both was not yet
}

var _ drivers.Driver = (*Driver)(nil)

// Open connects. It fails if no address can be reached before ctx ends, or if the server is older than
// minimumServer. Later the connections are restored automatically.
func Open(ctx context.Context, o Options) (*Driver, error) {
	o = o.withDefaults()
	d := &Driver{o: o, log: o.Logger}
	for _, u := range o.urls() {
		if _, err := amqp.ParseURI(u); err != nil {
			return nil, fmt.Errorf("address %s: %w", connect.WithoutSecrets(u), err)
		}
	}
	d.stop, d.end = context.WithCancel(context.Background())
	d.consuming, d.publishing = newLink(d, "consuming"), newLink(d, "publishing")
	d.publisher = newPublisher(d)
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("connect to RabbitMQ: %w", err)
	}
	s, err := d.dial(ctx, d.consuming.role)
	if err == nil {
		if err = checkVersion(s.version, d.where()); err != nil {
			d.hangUp(s)
		}
	}
	if err != nil {
		d.end()
		return nil, err
	}
	p, err := d.dial(ctx, d.publishing.role)
	if err != nil {
		d.hangUp(s)
		d.end()
		return nil, err
	}
	d.consuming.set(s, nil)
	d.publishing.set(p, nil)
	d.keeping.Go(func() { d.consuming.keep(s) })
	d.keeping.Go(func() { d.publishing.keep(p) })
	return d, nil
}

func checkVersion(version, where string) error {
	if version != "" && !connect.AtLeast(version, minimumServer) {
		return fmt.Errorf("the RabbitMQ server at %s is version %s; guesthand needs %s or newer, since older ones "+
			"may lose delayed messages: upgrade it", where, version, minimumServer)
	}
	return nil
}

// where returns the addresses, without secrets, for messages.
func (d *Driver) where() string {
	out := d.o.urls()
	for i, u := range out {
		out[i] = connect.WithoutSecrets(u)
	}
	return strings.Join(out, ", ")
}

// lost logs that a connection is gone, once until both are back.
func (d *Driver) lost(err error) {
	if !d.isLost.Swap(true) && !d.queues.Closed() {
		d.log.Warn("connection to RabbitMQ lost, reconnecting", slog.String("server", d.where()),
			slog.Any("error", err))
	}
}

func (d *Driver) cameBack() {
	c, _, _ := d.consuming.now()
	p, _, _ := d.publishing.now()
	if c != nil && p != nil && d.isLost.Swap(false) {
		d.log.Info("connection to RabbitMQ is back", slog.String("server", d.where()))
	}
}

// serves reports whether a queue on the broker belongs to an open queue, whatever its name is.
func (d *Driver) serves(name string) bool {
	return slices.ContainsFunc(d.queues.All(), func(q *queue) bool {
		return name == q.n.work || name == q.n.dead || strings.HasPrefix(name, q.n.holdPrefix)
	})
}

// OpenQueue implements drivers.Driver.
func (d *Driver) OpenQueue(ctx context.Context, o drivers.QueueOptions) (drivers.Queue, error) {
	q, err := d.queues.Open(ctx, o, d.o.Worker, d.newQueue)
	if err != nil {
		return nil, err
	}
	return q, nil
}

// Ping implements drivers.Driver. Both connections must answer.
func (d *Driver) Ping(ctx context.Context) error {
	if d.queues.Closed() {
		return drivers.ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, callWait)
	defer cancel()
	for _, l := range []*link{d.consuming, d.publishing} {
		s, _, err := l.now()
		if s == nil {
			return fmt.Errorf("RabbitMQ at %s: %w: %w", d.where(), errDisconnected, err)
		}
		if why := s.blocked.Load(); why != nil { // the broker does not read from such a connection
			return fmt.Errorf("RabbitMQ at %s has raised an alarm: %w: %s; rabbitmq-diagnostics alarms names the node", d.where(), errBlocked, *why)
		}
		ch, err := s.channel(ctx)
		if err != nil {
			return fmt.Errorf("RabbitMQ at %s: %w", d.where(), err)
		}
		go s.closeChannel(ch)
	}
	return nil
}

// Close implements drivers.Driver.
func (d *Driver) Close(ctx context.Context) error {
	if !d.queues.Shut() {
		return nil
	}
	err := d.queues.Close(ctx)
	d.end()
	d.keeping.Wait()
	d.publisher.wait()
	return err
}

// Abandon closes the connections without giving anything back, as if the process had died. It is for tests of
// crashes.
func (d *Driver) Abandon() {
	d.queues.Shut()
	d.end()
	for _, l := range []*link{d.consuming, d.publishing} {
		if s, _, _ := l.now(); s != nil {
			s.kill()
		}
	}
	for _, q := range d.queues.All() {
		q.abandon()
	}
	d.keeping.Wait()
	d.publisher.wait()
}
