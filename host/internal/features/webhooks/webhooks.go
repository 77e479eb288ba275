// Package webhooks is the feature that turns signed requests of providers, such as Stripe or GitHub, into messages.
//
// A body is checked while it arrives (body.go, proof.go). Then it becomes a message (message.go), unless it repeats an event (deliver.go)
// whose id the store has (events.go). `status` shows wrong ids (ids.go), and refusals (refusals.go) until their repeats arrive (missing.go).
package webhooks

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// Path is followed by the name of a webhook.
const Path = "/webhooks/"

// Feature describes the webhooks.
var Feature = feature.Feature{Settings: settings, Stores: stores, Open: open, Routes: []api.Route{
	{Pattern: "POST " + Path + "{webhook}", Roles: api.Public, Reach: api.NoData, Handle: feature.Handle(serve), Operation: api.Operation{
		ID: "receiveWebhook", Summary: "Turn a provider's signed request into a message", Body: api.Media("*/*"), Answer: Received{}}},
	{Pattern: "GET " + Path + "{webhook}", Roles: api.Public, Reach: api.NoData, Handle: feature.Handle(greet), Operation: api.Operation{
		ID: "tryWebhook", Summary: "Answer a provider that tries the address, with its challenge", Answer: api.Media("text/plain")}}}}

// Received is the answer to a request whose message the broker has.
type Received struct {
	ID        string `json:"id"`
	Duplicate bool   `json:"duplicate,omitempty"`
	// Replayed is true for a duplicate whose message was a dead letter, and now runs again.
	Replayed bool `json:"replayed,omitempty"`
}

// Webhooks serves the webhooks of the configuration.
type Webhooks struct {
	site     *feature.Site
	requests *prometheus.CounterVec
	events   *events
	room     *semaphore.Weighted // see load
	roomSize int64
	spare    *semaphore.Weighted // see arrival
	// replays has a place for each replay in the background, which ends with running.
	replays *semaphore.Weighted
	running context.Context
	stop    context.CancelFunc

	arrivals recent[time.Time]   // when the broker has last taken a request with this key or body
	firsts   recent[fingerprint] // by the key of the event
	allowed  recent[struct{}]    // the bodies that have used the rate
	missed   chan struct{}       // wakes followMissing

	mu        sync.Mutex
	rates     map[rateKey]*rate.Limiter
	repeated  map[string]time.Time // by webhook: when a body has last used the rate a second time
	signed    map[string]time.Time // by webhook: when a signature was last right
	incidents map[incidentKey]*incident
	doubts    map[doubtKey]doubted
}

type rateKey struct {
	hook string
	config.Rate
}

func open(_ context.Context, site *feature.Site) (feature.Part, error) {
	w := &Webhooks{site: site, rates: map[rateKey]*rate.Limiter{}, incidents: map[incidentKey]*incident{}, doubts: map[doubtKey]doubted{},
		repeated: map[string]time.Time{}, signed: map[string]time.Time{}, missed: make(chan struct{}, 1),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "guesthand_webhook_requests_total",
			Help: "Requests for webhooks, by what became of them."}, []string{"webhook", "result"})}
	if site.Host == nil {
		return feature.Part{Value: w}, nil
	}
	w.events = newEvents(site)
	w.roomSize = int64(min(maxRoom, sysmem.Part(sysmem.Limit(site.Config().Memory), roomPart)))
	w.room, w.spare, w.replays = semaphore.NewWeighted(w.roomSize), semaphore.NewWeighted(w.roomSize/2), semaphore.NewWeighted(replaysAtOnce)
	w.running, w.stop = context.WithCancel(context.Background())
	return feature.Part{Value: w, Problems: w.problems, Notes: w.notes, Metrics: w.requests, Reload: w.reload, Run: w.run,
		Entry: entry{Arrivals: true}, Answer: feature.Answers(w.answer), Close: w.close}, nil
}

func (w *Webhooks) run(ctx context.Context) error {
	var following sync.WaitGroup
	following.Go(func() { w.followMissing(ctx) })
	w.events.run(ctx)
	following.Wait()
	return nil
}

// Brokers returns the brokers that have the queues of the webhooks.
func Brokers(c *config.Config) (names []string) {
	for _, h := range hooksOf(c) {
		names = append(names, c.Queues[h.Queue].Broker)
	}
	return names
}

func (w *Webhooks) close(ctx context.Context) error {
	w.stop()
	w.events.writeAll(ctx)
	return w.replays.Acquire(context.WithoutCancel(ctx), replaysAtOnce)
}

func (w *Webhooks) reload(context.Context) (errs []error) {
	for name, h := range hooksOf(w.site.Config()) {
		if w.site.Known(h.Queue) != nil {
			errs = append(errs, fmt.Errorf("webhook %s refuses all requests until a restart opens the queue %s", name, h.Queue))
		}
	}
	return errs
}

func serve(w *Webhooks, r *api.Request) (any, error) {
	answer, err := w.receive(r)
	if err != nil { // strangers cannot keep connections open
		r.Writer.Header().Set("Connection", "close")
	}
	return answer, err
}

func (w *Webhooks) find(r *api.Request) (*hook, error) {
	h := hooksOf(w.site.Config())[r.PathValue("webhook")]
	if h == nil {
		w.requests.WithLabelValues("", "unknown").Inc()
		return nil, fmt.Errorf("there is no webhook %.100q: %w", r.PathValue("webhook"), drivers.ErrNotFound)
	}
	return h, nil
}

func (w *Webhooks) receive(r *api.Request) (any, error) {
	h, err := w.find(r)
	if err != nil {
		return nil, err
	}
	a := &arrival{proof: h.newProof(r.Header), digest: sha256.New(), spare: w.spare, dir: w.site.Config().Data, maximum: h.MaxSize}
	defer a.close()
	if reason := a.proof.ofHeaders(); reason != nil {
		return w.receiveUnsigned(r, h, reason)
	}
	if err := a.readFrom(r.Body); err != nil {
		return nil, &api.BodyError{Err: err}
	}
	id := a.identity(h)
	reason := a.verdict(id.began)
	if reason == nil { // only signed requests count, so that strangers cannot use up the provider's rate
		reason = w.allow(h, id.body)
	}
	if reason == nil {
		return w.receiveSigned(r, h, a, id)
	}
	if reason.status == http.StatusTooManyRequests {
		r.Writer.Header().Set("Retry-After", fmt.Sprint(int((h.Rate.Per/time.Duration(h.Rate.N)).Seconds())+1))
	}
	if !reason.ofStranger() && a.inMemory() {
		id.key = keyOfID(h.message(drivers.Header(r.Header), a.small))
	}
	return nil, w.refuse(h, reason, id, nil)
}

func (w *Webhooks) receiveUnsigned(r *api.Request, h *hook, reason *refusal) (any, error) {
	r.Writer.Header().Set("Connection", "close")
	body, err := io.ReadAll(io.LimitReader(r.Body, maxHandshake+1))
	if err != nil {
		return nil, &api.BodyError{Err: err}
	}
	if echo, is := h.handshake(r.Request, body, false); is && reason == unsigned {
		return w.shake(h, echo), nil
	}
	if h.Verify == token && strings.EqualFold(h.Signature, authorization) { // some clients send a password only when they are asked
		r.Writer.Header().Set("WWW-Authenticate", `Basic realm="webhook"`)
	}
	return nil, w.refuse(h, reason, identity{}, nil)
}

// sendBudget is how long the memory, the store and the broker may take for a message.
const sendBudget = 30 * time.Second

// receiveSigned goes on if the provider hangs up, because not all providers try again.
func (w *Webhooks) receiveSigned(r *api.Request, h *hook, a *arrival, id identity) (any, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), sendBudget)
	defer cancel()
	body, release, err := w.load(ctx, a)
	defer release()
	if err != nil {
		return nil, w.refuse(h, notStored, id, err)
	}
	if echo, is := h.handshake(r.Request, body, true); is {
		return w.shake(h, echo), nil
	}
	m := h.message(drivers.Header(r.Header), body)
	id.key = keyOfID(m)
	answer, err := w.deliver(ctx, h, drivers.Header(r.Header), m)
	result := "stored"
	switch {
	case errors.Is(err, drivers.ErrTooLarge):
		return nil, w.refuse(h, tooLarge, id, err)
	case errors.Is(err, drivers.ErrInvalid):
		return nil, w.refuse(h, invalid, id, err)
	case errors.Is(err, quota.ErrFull):
		return nil, w.refuse(h, overShare, id, err)
	case err != nil:
		return nil, w.refuse(h, notStored, id, err)
	case answer.Replayed:
		result = "replayed"
	case answer.Duplicate:
		result = "duplicate"
	}
	w.arrive(h, id)
	w.requests.WithLabelValues(h.Name, result).Inc()
	if h.Verify == slack { // Slack would show any other answer to the person who has typed a command
		return plainText(""), nil
	}
	return answer, nil
}

// allow takes a signed request from the rate, or returns its refusal.
func (w *Webhooks) allow(h *hook, body mark) *refusal {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, key := time.Now(), rateKey{h.Name, h.Rate}
	if w.rates[key] == nil {
		w.rates[key] = rate.NewLimiter(rate.Limit(float64(h.Rate.N)/h.Rate.Per.Seconds()), h.Rate.N)
	}
	w.signed[h.Name] = now
	_, isCopy := w.allowed.get(body)
	switch {
	case w.rates[key].Allow():
	case h.Verify != token && (isCopy || now.Sub(w.repeated[h.Name]) < h.Rate.Per): // a stranger may be sending copies
		return flooded
	default:
		return overRate
	}
	if isCopy {
		w.repeated[h.Name] = now
	}
	w.allowed.set(body, struct{}{})
	return nil
}
