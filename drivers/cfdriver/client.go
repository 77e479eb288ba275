package cfdriver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/cloudflare/cloudflare-go/v7/option"
	"github.com/cloudflare/cloudflare-go/v7/queues"
	"github.com/guesthand/guesthand/drivers/internal/copying"
)

const (
	// batchMax is how many messages a request or an answer may have.
	batchMax = 100
	// batchBytes is how many bytes the messages of one request may have in total: 256 KB of 1000 bytes.
	batchBytes = 256_000
	// answerMax is the largest answer that is read: more than a full batch in base64.
	answerMax = 64 << 20
	// parallel is how many requests of a kind a queue may have open at a time.
	parallel = 4
)

// client sends requests for one account.
type client struct {
	account   string
	timeout   time.Duration
	service   *queues.QueueService
	transport *http.Transport
	budget    *budget
}

func newClient(o Options) *client {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.DialContext = (&net.Dialer{Timeout: o.CallTimeout, KeepAlive: 15 * time.Second}).DialContext
	t.MaxIdleConnsPerHost = 4 * parallel
	// On HTTP/2 a request's timeout does not close a connection that has gone silent, so pings must find it.
	t.HTTP2 = &http.HTTP2Config{SendPingTimeout: 15 * time.Second, PingTimeout: 10 * time.Second}
	b := newBudget(bounded{t})
	h := &http.Client{Transport: b, CheckRedirect: noRedirect}
	return &client{
		account: o.Account, timeout: o.CallTimeout, transport: t, budget: b,
		service: queues.NewQueueService(
			option.WithBaseURL(o.URL), option.WithMiddleware(o.authorize), option.WithHTTPClient(h),
			// The SDK must not repeat requests. A second pull would lease another batch while the first stays
			// invisible, and a second push would make another message.
			option.WithMaxRetries(0),
		),
	}
}

// authorize adds the token to a request. It is the present one, because each request logs in by itself.
func (o Options) authorize(r *http.Request, next option.MiddlewareNext) (*http.Response, error) {
	if o.source != nil {
		o.Token = o.source.Current().Text("token")
	}
	r.Header.Set("Authorization", "Bearer "+o.Token)
	return next(r)
}

func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// bounded limits the size of answers, because the SDK reads them whole.
type bounded struct{ *http.Transport }

func (b bounded) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := b.Transport.RoundTrip(r)
	if err == nil {
		res.Body = http.MaxBytesReader(nil, res.Body, answerMax)
	}
	return res, err
}

// answer is the frame of every answer. The SDK's own types lack the field for success.
type answer[T any] struct {
	Success bool `json:"success"`
	Errors  []struct {
		Code    int    `json:"code"`
		Message string `json:"message"`
	} `json:"errors"`
	Result T `json:"result"`
}

func (a *answer[T]) err() error {
	if a.Success {
		return nil
	}
	texts := []string{"the answer does not say that it succeeded"}
	for _, e := range a.Errors {
		texts = append(texts, fmt.Sprintf("%s (%d)", e.Message, e.Code))
	}
	return errors.New(strings.Join(texts, ": "))
}

// call sends one request, with a timeout, and returns the result in its answer.
func call[T any](ctx context.Context, c *client, do func(context.Context, option.RequestOption) error) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var a answer[T]
	err := do(ctx, option.WithResponseBodyInto(&a))
	if err == nil {
		err = a.err()
	}
	return a.Result, apiError(err)
}

// callWith is call with a body that we encode. The SDK needs quadratic time to encode a list.
func callWith[T any](ctx context.Context, c *client, body any,
	do func(context.Context, ...option.RequestOption) error) (T, error) {
	b, err := marshal(body)
	if err != nil {
		var none T
		return none, err
	}
	return call[T](ctx, c, func(ctx context.Context, o option.RequestOption) error {
		return do(ctx, o, option.WithRequestBody("application/json", b))
	})
}

// refusal is an answer with an error status.
type refusal struct {
	status int
	text   string
	after  time.Duration // the header Retry-After; 0: none
}

func (r *refusal) Error() string { return r.text }

// apiError replaces the SDK's error text, which contains the URL and with it the account.
func apiError(err error) error {
	var own *refusal
	if errors.As(err, &own) {
		return own
	}
	var e *queues.Error
	if !errors.As(err, &e) {
		return err
	}
	r := &refusal{status: e.StatusCode}
	texts := []string{fmt.Sprintf("Cloudflare answers %d %s", e.StatusCode, http.StatusText(e.StatusCode))}
	for _, d := range e.Errors {
		texts = append(texts, fmt.Sprintf("%s (%d)", d.Message, d.Code))
	}
	r.text = strings.Join(texts, ": ")
	if e.Response != nil {
		r.after = retryAfter(e.Response)
	}
	return r
}

func statusOf(err error) int {
	var r *refusal
	if errors.As(err, &r) {
		return r.status
	}
	return 0
}

// isRefused reports whether Cloudflare certainly did nothing.
func isRefused(err error) bool {
	s := statusOf(err)
	return s >= 400 && s < 500 && s != http.StatusRequestTimeout
}

func isMissing(err error) bool { return statusOf(err) == http.StatusNotFound }

// message is a message as a pull returns it.
type message struct {
	ID        string  `json:"id"`
	Body      string  `json:"body"`
	Attempts  float64 `json:"attempts"`
	LeaseID   string  `json:"lease_id"`
	Timestamp float64 `json:"timestamp_ms"`
	Metadata  struct {
		ContentType string `json:"CF-Content-Type"`
	} `json:"metadata"`
}

func (m *message) sent() time.Time { return time.UnixMilli(int64(m.Timestamp)) }

// pull receives at most n messages.
func (c *client) pull(ctx context.Context, queue string, n int, lease time.Duration) ([]message, error) {
	type pulled struct {
		Messages []message `json:"messages"`
	}
	var p queues.MessagePullParams
	p.AccountID.Value = c.account
	p.BatchSize.Value, p.BatchSize.Present = float64(min(n, batchMax)), true
	p.VisibilityTimeoutMs.Value, p.VisibilityTimeoutMs.Present = float64(lease.Milliseconds()), true
	r, err := call[pulled](ctx, c, func(ctx context.Context, o option.RequestOption) error {
		_, err := c.service.Messages.Pull(ctx, queue, p, o)
		return err
	})
	return r.Messages, err
}

// release ends one lease: by a retry after delay, or by an acknowledgement.
type release struct {
	lease string
	retry bool
	delay time.Duration
}

// ending is a release in the API's form.
type ending struct {
	Lease string `json:"lease_id"`
	Delay *int   `json:"delay_seconds,omitempty"`
}

// warning is Cloudflare's remark about one lease in an answer that reports success.
type warning struct{ text string }

func (w *warning) Error() string { return "Cloudflare warns: " + w.text }

// settle ends up to batchMax leases, and returns an error for each.
func (c *client) settle(ctx context.Context, queue string, rs []release) []error {
	type settled struct {
		Warnings map[string]string `json:"warnings"`
	}
	var body struct {
		Acks    []ending `json:"acks,omitempty"`
		Retries []ending `json:"retries,omitempty"`
	}
	for _, r := range rs {
		if !r.retry {
			body.Acks = append(body.Acks, ending{Lease: r.lease})
			continue
		}
		// Without delay_seconds Cloudflare would use the consumer's retry_delay.
		delay := seconds(r.delay)
		body.Retries = append(body.Retries, ending{Lease: r.lease, Delay: &delay})
	}
	var p queues.MessageAckParams
	p.AccountID.Value = c.account
	res, err := callWith[settled](ctx, c, body, func(ctx context.Context, o ...option.RequestOption) error {
		_, err := c.service.Messages.Ack(ctx, queue, p, o...)
		return err
	})
	errs := make([]error, len(rs))
	for i, r := range rs {
		errs[i] = err
		if text, warned := res.Warnings[r.lease]; err == nil && warned {
			errs[i] = &warning{text}
		}
	}
	return errs
}

// body is a message on its way into a queue.
type body struct {
	text string
	json bool // text is JSON, to be sent as such
}

func outgoing(b body) *copying.Outgoing {
	return &copying.Outgoing{Body: b, Size: len(b.text) + metadataBytes}
}

// push sends one batch.
func (c *client) push(ctx context.Context, queue string, outs []*copying.Outgoing) error {
	type pushed struct {
		Body any    `json:"body"`
		Type string `json:"content_type"`
		// Without delay_seconds Cloudflare would use the queue's delivery_delay.
		Delay int `json:"delay_seconds"`
	}
	var push struct {
		Messages []pushed `json:"messages"`
	}
	for _, out := range outs {
		b := out.Body.(body)
		m := pushed{Body: b.text, Type: contentText, Delay: seconds(out.Delay)}
		if b.json {
			m.Body, m.Type = json.RawMessage(b.text), contentJSON
		}
		push.Messages = append(push.Messages, m)
	}
	var p queues.MessageBulkPushParams
	p.AccountID.Value = c.account
	_, err := callWith[struct{}](ctx, c, push, func(ctx context.Context, o ...option.RequestOption) error {
		_, err := c.service.Messages.BulkPush(ctx, queue, p, o...)
		return err
	})
	return err
}

// metrics are the figures of one queue. Cloudflare calls them approximate.
type metrics struct {
	Count  float64 `json:"backlog_count"`
	Oldest float64 `json:"oldest_message_timestamp_ms"`
}

// metrics reads the figures of one queue. The SDK has no method for that.
func (c *client) metrics(ctx context.Context, queue string) (metrics, error) {
	var p queues.QueueGetParams
	p.AccountID.Value = c.account
	return call[metrics](ctx, c, func(ctx context.Context, o option.RequestOption) error {
		_, err := c.service.Get(ctx, queue+"/metrics", p, o)
		return err
	})
}

func seconds(d time.Duration) int {
	return int(min(copying.WholeSeconds(d)/time.Second, math.MaxInt32))
}
