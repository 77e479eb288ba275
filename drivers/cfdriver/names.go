package cfdriver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cloudflare/cloudflare-go/v7/option"
	"github.com/cloudflare/cloudflare-go/v7/queues"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
)

const (
	// ownPrefix is how the name of a queue begins if its messages may be copied.
	ownPrefix  = "guesthand-"
	deadPrefix = "dead-" + ownPrefix
	// createdRetries is the max_retries of queues that we create, Cloudflare's maximum. On queues of ours only stalls
	// and rejects count, on others every retry and delay.
	createdRetries = 100

	typePull   = "http_pull"
	typeWorker = "worker"
)

// names identify a queue and its dead queue at Cloudflare.
type names struct {
	queue, dead string // names or ids, as configured
	id, deadID  string
	own         bool // the name begins with ownPrefix
}

var (
	ownName = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)
	hexID   = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[0-9a-f]{32}$`) })
	anyName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`) })
)

func namesOf(o drivers.QueueOptions) (names, error) {
	if err := drivers.CheckQueueName(o.Name); err != nil {
		return names{}, err
	}
	n := names{queue: o.Names["queue"], dead: o.Names["dead_queue"]}
	for key, value := range o.Names {
		if !anyName().MatchString(value) {
			return n, fmt.Errorf("%s %q: a name at Cloudflare has up to 63 letters, digits and -", key, value)
		}
	}
	if (n.queue == "" || n.dead == "") && !ownName.MatchString(o.Name) {
		return n, fmt.Errorf("no name at Cloudflare, of letters, digits and - inside, follows from %q: "+
			"set queue and dead_queue in [queues.%s.cloudflare]", o.Name, o.Name)
	}
	if n.queue == "" {
		n.queue = ownPrefix + o.Name
	}
	if n.dead == "" {
		n.dead = deadPrefix + o.Name
	}
	if n.queue == n.dead {
		return n, fmt.Errorf("queue and dead_queue are both %q", n.queue)
	}
	return n, nil
}

// description is Cloudflare's description of a queue.
type description struct {
	ID       string `json:"queue_id"`
	Name     string `json:"queue_name"`
	Settings struct {
		Delay     float64 `json:"delivery_delay"`
		Paused    bool    `json:"delivery_paused"`
		Retention float64 `json:"message_retention_period"`
	} `json:"settings"`
	Consumers []consumer `json:"consumers"`
}

// consumer is a consumer of a queue.
type consumer struct {
	Type     string `json:"type"`
	Script   string `json:"script_name"`
	Dead     string `json:"dead_letter_queue"`
	Settings struct {
		MaxRetries *float64 `json:"max_retries"`
		RetryDelay float64  `json:"retry_delay"`
	} `json:"settings"`
}

func (d *description) retention() time.Duration {
	return time.Duration(d.Settings.Retention) * time.Second
}

// pull returns the queue's HTTP pull consumer, or nil, and whether a Cloudflare Worker consumes the queue.
func (d *description) pull() (c *consumer, worker bool) {
	for i := range d.Consumers {
		switch d.Consumers[i].Type {
		case typePull:
			c = &d.Consumers[i]
		case typeWorker:
			worker = true
		}
	}
	return c, worker
}

// pagesMax is how many pages of queues are read at most: 10,000 queues, an account's limit, in pages of 20.
const pagesMax = 500

// list returns one page of the account's queues, from 1, and the number of pages; 0 if Cloudflare does not say it.
// With a name, Cloudflare may leave out other queues. The SDK knows neither parameter; wrangler sends both.
func (c *client) list(ctx context.Context, name string, page int) (ds []description, pages int, err error) {
	var p queues.QueueListParams
	p.AccountID.Value = c.account
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	opts := []option.RequestOption{option.WithQuery("page", strconv.Itoa(page))}
	if name != "" {
		opts = append(opts, option.WithQuery("name", name))
	}
	res, err := c.service.List(ctx, p, opts...)
	if err != nil {
		return nil, 0, apiError(err)
	}
	var frame struct {
		Info struct {
			Pages float64 `json:"total_pages"`
		} `json:"result_info"`
	}
	if err := json.Unmarshal([]byte(res.JSON.RawJSON()), &frame); err != nil {
		return nil, 0, fmt.Errorf("page %d: %w", page, err)
	}
	for i := range res.Result {
		ds = append(ds, description{ID: res.Result[i].QueueID, Name: res.Result[i].QueueName})
	}
	return ds, int(frame.Info.Pages), nil
}

func (c *client) get(ctx context.Context, id string) (description, error) {
	var p queues.QueueGetParams
	p.AccountID.Value = c.account
	d, err := call[description](ctx, c, func(ctx context.Context, o option.RequestOption) error {
		_, err := c.service.Get(ctx, id, p, o)
		return err
	})
	if err != nil {
		return d, err
	}
	var cp queues.ConsumerListParams
	cp.AccountID.Value = c.account
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	page, err := c.service.Consumers.List(ctx, id, cp)
	if err != nil {
		return d, copying.Wrap(apiError(err), "its consumers")
	}
	d.Consumers = nil
	for _, con := range page.Result {
		got := consumer{Type: string(con.Type), Script: con.ScriptName, Dead: con.DeadLetterQueue}
		if s, ok := con.Settings.(queues.ConsumerMqHTTPConsumerResponseSettings); ok {
			got.Settings.MaxRetries, got.Settings.RetryDelay = &s.MaxRetries, s.RetryDelay
		}
		d.Consumers = append(d.Consumers, got)
	}
	return d, nil
}

// create makes a queue that keeps its messages for the given time, and returns its id.
func (c *client) create(ctx context.Context, name string, keep time.Duration, log *slog.Logger) (string, error) {
	var p queues.QueueNewParams
	p.AccountID.Value = c.account
	p.QueueName.Value, p.QueueName.Present = name, true
	d, err := call[description](ctx, c, func(ctx context.Context, o option.RequestOption) error {
		_, err := c.service.New(ctx, p, o)
		return err
	})
	if err != nil {
		return "", copying.Wrap(err, "create")
	}
	var e queues.QueueEditParams
	e.AccountID.Value = c.account
	e.Queue.Settings.Present = true
	retention := &e.Queue.Settings.Value.MessageRetentionPeriod
	retention.Value, retention.Present = float64(seconds(keep)), true
	_, err = call[struct{}](ctx, c, func(ctx context.Context, o option.RequestOption) error {
		_, err := c.service.Edit(ctx, d.ID, e, o)
		return err
	})
	if isRefused(err) { // on a free plan messages are kept for a day
		log.Info("could not set a new queue's retention, Cloudflare's default applies",
			slog.String("cloudflare_queue", name), slog.Any("error", err))
		err = nil
	}
	return d.ID, copying.Wrap(err, "set its message retention")
}

// addConsumer gives a queue an HTTP pull consumer. dead is the name of its dead letter queue, or "".
func (c *client) addConsumer(ctx context.Context, id, dead string) error {
	var b queues.ConsumerNewParamsBodyMqHTTPConsumerRequest
	b.Type.Value, b.Type.Present = queues.ConsumerNewParamsBodyMqHTTPConsumerRequestTypeHTTPPull, true
	if dead != "" {
		b.DeadLetterQueue.Value, b.DeadLetterQueue.Present = dead, true
	}
	b.Settings.Present = true
	s := &b.Settings.Value
	s.MaxRetries.Value, s.MaxRetries.Present = createdRetries, true
	p := queues.ConsumerNewParams{Body: b}
	p.AccountID.Value = c.account
	_, err := call[struct{}](ctx, c, func(ctx context.Context, o option.RequestOption) error {
		_, err := c.service.Consumers.New(ctx, id, p, o)
		return err
	})
	return copying.Wrap(err, "add an HTTP pull consumer")
}

// setup finds both queues, creates missing ones if that is allowed, and reads their descriptions.
func (q *queue) setup(ctx context.Context) error {
	dead, err := q.ensure(ctx, q.n.dead, copying.DeadRetention(q.o))
	if err == nil {
		err = q.ensurePull(ctx, &dead, "", true)
	}
	if err != nil {
		return fmt.Errorf("dead_queue %s: %w", q.n.dead, err)
	}
	work, err := q.ensure(ctx, q.n.queue, copying.LongestRetention)
	if err == nil {
		err = q.ensurePull(ctx, &work, dead.Name, q.o.SendOnly)
	}
	if err != nil {
		return fmt.Errorf("queue %s: %w", q.n.queue, err)
	}
	if work.ID == dead.ID {
		return fmt.Errorf("queue and dead_queue are both %s", work.Name)
	}
	q.n.id, q.n.deadID = work.ID, dead.ID
	q.n.own = strings.HasPrefix(work.Name, ownPrefix)
	q.describe(&work, &dead)
	return nil
}

// ensure returns the description of a queue. A missing queue is created if that is allowed.
func (q *queue) ensure(ctx context.Context, nameOrID string, keep time.Duration) (description, error) {
	if hexID().MatchString(nameOrID) {
		d, err := q.d.c.get(ctx, nameOrID)
		if isMissing(err) {
			err = fmt.Errorf("no queue has this id: %w", err)
		}
		return d, err
	}
	id, err := q.d.c.find(ctx, nameOrID)
	if err != nil {
		return description{}, err
	}
	if id == "" && !q.o.Create {
		return description{}, errors.New("it does not exist; create it, or set create = true")
	}
	if id == "" {
		made, err := q.d.c.create(ctx, nameOrID, keep, q.log)
		if isRefused(err) { // another host may have just created it
			var ferr error
			if made, ferr = q.d.c.find(ctx, nameOrID); ferr != nil || made == "" {
				return description{}, errors.Join(err, ferr)
			}
			err = nil
		}
		if err != nil {
			return description{}, err
		}
		id = made
	}
	return q.d.c.get(ctx, id)
}

// find returns the id of a queue, or "" if there is none with this name.
func (c *client) find(ctx context.Context, name string) (string, error) {
	seen := map[string]bool{}
	for page := 1; page <= pagesMax; page++ {
		ds, pages, err := c.list(ctx, name, page)
		if err != nil {
			return "", copying.Wrap(err, "list the account's queues")
		}
		before := len(seen)
		for _, d := range ds {
			if d.Name == name {
				return d.ID, nil
			}
			seen[d.ID] = true
		}
		if len(seen) == before || page == pages {
			return "", nil
		}
	}
	return "", fmt.Errorf("it is not on the first %d pages of the account's queues; name it by its id", pagesMax)
}

// ensurePull makes sure that the queue has an HTTP pull consumer. With optional it accepts a queue that has none and
// cannot get one.
func (q *queue) ensurePull(ctx context.Context, d *description, dead string, optional bool) error {
	c, worker := d.pull()
	switch {
	case c != nil:
		return nil
	case worker && optional:
		return nil
	case worker:
		return errors.New("a Worker consumes it, and Cloudflare has one kind of consumer per queue: " +
			"remove the Worker's consumer and add an HTTP pull consumer, or name another queue")
	case !q.o.Create && optional:
		return nil
	case !q.o.Create:
		return fmt.Errorf("it has no HTTP pull consumer; add one (wrangler queues consumer http add %s), "+
			"or set create = true", d.Name)
	}
	err := q.d.c.addConsumer(ctx, d.ID, dead)
	again, gerr := q.d.c.get(ctx, d.ID)
	if gerr != nil {
		return errors.Join(err, gerr)
	}
	*d = again
	if c, _ := d.pull(); c != nil {
		return nil // another host may have just added it
	}
	return err
}
