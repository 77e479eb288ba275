// Package webhooks is the feature that turns signed requests of providers, such as Stripe or GitHub, into messages.
//
// A body is checked while it arrives (body.go, proof.go). Then it becomes a message (message.go), unless it repeats an event (deliver.go)
// whose id the store has (events.go).
package webhooks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/config"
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

	mu        sync.Mutex
	rates     map[rateKey]*rate.Limiter
	incidents map[incidentKey]incident
}

type rateKey struct {
	hook string
	config.Rate
}

func open(_ context.Context, site *feature.Site) (feature.Part, error) {
	w := &Webhooks{site: site, rates: map[rateKey]*rate.Limiter{}, incidents: map[incidentKey]incident{},
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "guesthand_webhook_requests_total",
			Help: "Requests for webhooks, by what became of them."}, []string{"webhook", "result"})}
	if site.Host == nil {
		return feature.Part{Value: w}, nil
	}
	w.events = newEvents(site)
	w.roomSize = int64(min(maxRoom, sysmem.Part(sysmem.Limit(site.Config().Memory), roomPart)))
	w.room, w.spare, w.replays = semaphore.NewWeighted(w.roomSize), semaphore.NewWeighted(w.roomSize/2), semaphore.NewWeighted(replaysAtOnce)
	w.running, w.stop = context.WithCancel(context.Background())
	return feature.Part{Value: w, Problems: w.problems, Notes: w.notes, Metrics: w.requests, Reload: w.reload, Run: w.events.run,
		Close: w.close}, nil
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
	a := &arrival{proof: h.newProof(r.Header), spare: w.spare, dir: w.site.Config().Data, maximum: h.MaxSize}
	defer a.close()
	if reason := a.proof.ofHeaders(); reason != nil {
		return w.receiveUnsigned(r, h, reason)
	}
	if err := a.readFrom(r.Body); err != nil {
		return nil, &api.BodyError{Err: err}
	}
	switch reason := a.proof.verdict(time.Now()); {
	case a.size > a.maximum && reason == wrongSignature:
		return nil, w.refuse(h, largeAndWrong, nil)
	case a.size > a.maximum:
		return nil, w.refuse(h, tooLarge, nil)
	case reason != nil:
		return nil, w.refuse(h, reason, nil)
	}
	// Only signed requests count, so that strangers cannot use up the provider's rate.
	if !w.allow(h) {
		r.Writer.Header().Set("Retry-After", fmt.Sprint(int((h.Rate.Per/time.Duration(h.Rate.N)).Seconds())+1))
		return nil, w.refuse(h, overRate, nil)
	}
	return w.receiveSigned(r, h, a)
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
	return nil, w.refuse(h, reason, nil)
}

// sendBudget is how long the memory, the store and the broker may take for a message.
const sendBudget = 30 * time.Second

// receiveSigned goes on if the provider hangs up, because not all providers try again.
func (w *Webhooks) receiveSigned(r *api.Request, h *hook, a *arrival) (any, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), sendBudget)
	defer cancel()
	body, release, err := w.load(ctx, a)
	defer release()
	if err != nil {
		return nil, w.refuse(h, notStored, err)
	}
	if echo, is := h.handshake(r.Request, body, true); is {
		return w.shake(h, echo), nil
	}
	answer, err := w.deliver(ctx, h, drivers.Header(r.Header), body)
	result := "stored"
	switch {
	case errors.Is(err, drivers.ErrTooLarge):
		return nil, w.refuse(h, tooLarge, err)
	case errors.Is(err, drivers.ErrInvalid):
		return nil, w.refuse(h, invalid, err)
	case err != nil:
		return nil, w.refuse(h, notStored, err)
	case answer.Replayed:
		result = "replayed"
	case answer.Duplicate:
		result = "duplicate"
	}
	w.requests.WithLabelValues(h.Name, result).Inc()
	if h.Verify == slack { // Slack would show any other answer to the person who has typed a command
		return plainText(""), nil
	}
	return answer, nil
}

func (w *Webhooks) allow(h *hook) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	key := rateKey{h.Name, h.Rate}
	if w.rates[key] == nil {
		w.rates[key] = rate.NewLimiter(rate.Limit(float64(h.Rate.N)/h.Rate.Per.Seconds()), h.Rate.N)
	}
	return w.rates[key].Allow()
}
