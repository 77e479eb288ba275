package sqsdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

const (
	defaultWait = 10 * time.Second
	// callTimeout bounds each call; a long poll may take its wait in addition. The SDK's client has no read timeout.
	callTimeout = 10 * time.Second
	// maxVisibility is SQS's limit on a visibility timeout, counted from the receive, renewals included.
	maxVisibility = 12 * time.Hour
	// visibilityMargin is how much earlier we end a lease, because clocks differ and requests take time.
	visibilityMargin = time.Minute
	// longestRun is how long a handler can run before its lease ends.
	longestRun = 11*time.Hour + 50*time.Minute
	maxDelay   = 900 * time.Second
	// parallel is how many requests of a kind may be open at a time.
	parallel = 8
)

// Options say how to reach SQS. With the zero value the SDK configures itself from the environment, shared files or the
// instance's role.
type Options struct {
	// Endpoint is the URL of an emulator or a private endpoint. If it is empty the SDK decides, also by
	// AWS_ENDPOINT_URL.
	Endpoint string
	// Region is the AWS region. If it is empty the SDK decides.
	Region string
	// Worker names this host in dead letters and logs.
	Worker string
	// Store keeps the counts of messages that cannot be copied; nil: this process keeps them.
	Store drivers.KeyValue
	// Logger is for events that no caller gets as an error; nil: they are not logged.
	Logger *slog.Logger

	// Wait is how long a poll waits for messages at SQS: whole seconds, at most 20; default 10 s. Close waits for open
	// polls.
	Wait time.Duration
	// MaxDelay, if not 0, is the longest delay that SQS is asked for at once, at least a second. Longer delays take
	// several hops.
	MaxDelay time.Duration
	// MaxVisibility replaces SQS's limit of 12 hours on a visibility timeout, and CallTimeout the 10 s for a call.
	// Tests set them.
	MaxVisibility, CallTimeout time.Duration
}

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Wait = cmp.Or(o.Wait, defaultWait)
	o.CallTimeout = cmp.Or(o.CallTimeout, callTimeout)
	return o
}

// Caps returns what every standard queue can do.
func Caps() drivers.Caps {
	return drivers.Caps{
		MaxDelay:    maxDelay,
		Granularity: time.Second,
		Renewable:   true,
		ExactCounts: true,
		DueFirst:    true, // the service promises no order
		Durable:     true,
	}
}

// FIFOCaps returns what every FIFO queue can do, with a store or without. SQS keeps the order only within a message
// group, so Ordered is false for the queue as a whole.
func FIFOCaps(store bool) drivers.Caps {
	return drivers.Caps{
		MaxDelay:    longestRun,
		Granularity: time.Second,
		Renewable:   true,
		ExactCounts: store,
		StableIDs:   true,
		DueFirst:    true, // the service promises no order
		Durable:     true,
		Keys:        true,
	}
}

// Driver is a client of SQS in one region.
type Driver struct {
	o   Options
	c   *sqs.Client
	log *slog.Logger

	queues queues.Set[*queue]
}

var _ drivers.Driver = (*Driver)(nil)

// Open returns a driver after SQS has answered a first request.
func Open(ctx context.Context, o Options) (*Driver, error) {
	o = o.withDefaults()
	load := []func(*config.LoadOptions) error{config.WithAssumeRoleCredentialOptions(unexpiredSource)}
	if o.Region != "" {
		load = append(load, config.WithRegion(o.Region))
	}
	cfg, err := config.LoadDefaultConfig(ctx, load...)
	if err != nil {
		return nil, fmt.Errorf("SQS: configuration of the AWS SDK: %w", err)
	}
	if cfg.Region == "" && o.Endpoint == "" && cfg.BaseEndpoint == nil {
		return nil, errors.New("SQS: no region: set region in the broker's section, or AWS_REGION")
	}
	if cfg.Region == "" {
		cfg.Region = "us-east-1" // emulators ignore it, but signatures need a region
	}
	cfg.Credentials = unexpired(cfg.Credentials)
	if hasKeysInFiles(cfg) {
		cfg.Credentials = &fileKeys{load: load, provider: cfg.Credentials}
	}
	d := &Driver{o: o, log: o.Logger, c: newClient(cfg, o)}
	if err := d.Ping(ctx); err != nil {
		return nil, err
	}
	return d, nil
}

func newClient(cfg aws.Config, o Options) *sqs.Client {
	return sqs.NewFromConfig(cfg, func(c *sqs.Options) {
		if o.Endpoint != "" {
			c.BaseEndpoint = aws.String(o.Endpoint)
		}
		c.Retryer, c.RetryMaxAttempts = retryer(throttled), 0 // AWS_MAX_ATTEMPTS would replace our bound
		if b, ok := cfg.HTTPClient.(*awshttp.BuildableClient); ok {
			c.HTTPClient = pooled(b)
		} else if cfg.HTTPClient == nil {
			c.HTTPClient = pooled(awshttp.NewBuildableClient())
		}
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

// Ping implements drivers.Driver. If no queue is open it asks for a queue that need not exist. A refusal also counts as
// an answer, since the credentials may be limited to certain queues.
func (d *Driver) Ping(ctx context.Context) error {
	if d.queues.Closed() {
		return drivers.ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, d.o.CallTimeout)
	defer cancel()
	if open := d.queues.All(); len(open) > 0 {
		_, err := open[0].attributes(ctx, open[0].n.url)
		if isMissing(err) { // that is the queue's own problem, and the others go on
			return nil
		}
		return copying.Wrap(err, "SQS")
	}
	_, err := d.c.GetQueueUrl(ctx, &sqs.GetQueueUrlInput{QueueName: aws.String("guesthand-ping")}, harmless)
	if isMissing(err) || isDenied(err) {
		return nil
	}
	return copying.Wrap(err, "SQS")
}

// Close implements drivers.Driver.
func (d *Driver) Close(ctx context.Context) error {
	d.queues.Shut()
	err := d.queues.Close(ctx)
	d.closeIdle()
	return err
}

// Abandon ends the driver like a crash of the process, for tests: no message is given back.
func (d *Driver) Abandon() {
	d.queues.Shut()
	for _, q := range d.queues.All() {
		q.Abandon()
	}
	d.closeIdle()
}
