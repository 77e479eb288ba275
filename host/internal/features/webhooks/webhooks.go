// Package webhooks is the feature that turns signed requests of providers, such as Stripe or GitHub, into messages.
package webhooks

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/limit"
)

// Path is followed by the name of a webhook.
const Path = "/webhooks/"

// Feature describes the webhooks.
var Feature = feature.Feature{Settings: settings, Open: open, Routes: []api.Route{
	{Pattern: "POST " + Path + "{webhook}", Roles: api.Public, Reach: api.NoData, Handle: feature.Handle(serve), Operation: api.Operation{
		ID: "receiveWebhook", Summary: "Turn a provider's signed request into a message", Body: api.Media("*/*"), Answer: Received{}}}}}

// Received is the answer to a request whose message the broker has.
type Received struct {
	ID        string `json:"id"`
	Duplicate bool   `json:"duplicate,omitempty"`
}

// Webhooks serves the webhooks of the configuration.
type Webhooks struct {
	site     *feature.Site
	requests *prometheus.CounterVec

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
	return feature.Part{Value: w, Problems: w.problems, Metrics: w.requests, Reload: w.reload}, nil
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

func (w *Webhooks) receive(r *api.Request) (any, error) {
	h := hooksOf(w.site.Config())[r.PathValue("webhook")]
	if h == nil {
		w.requests.WithLabelValues("", "unknown").Inc()
		return nil, fmt.Errorf("there is no webhook %.100q: %w", r.PathValue("webhook"), drivers.ErrNotFound)
	}
	body, err := io.ReadAll(http.MaxBytesReader(r.Writer, r.Body, h.MaxSize))
	if errors.As(err, new(*http.MaxBytesError)) {
		return nil, w.refuse(h, tooLarge, err)
	} else if err != nil {
		return nil, &api.BodyError{Err: err}
	}
	if reason := h.verify(r.Header, body, time.Now()); reason != nil {
		return nil, w.refuse(h, reason, nil)
	}
	// Only signed requests count, so that strangers cannot use up the provider's rate.
	if !w.allow(h) {
		r.Writer.Header().Set("Retry-After", fmt.Sprint(int((h.Rate.Per/time.Duration(h.Rate.N)).Seconds())+1))
		return nil, w.refuse(h, overRate, nil)
	}
	if h.Verify == slack && limit.Key("json:/type").Of(nil, body) == "url_verification" {
		w.requests.WithLabelValues(h.Name, "challenge").Inc()
		return api.File{Type: "text/plain", Content: []byte(limit.Key("json:/challenge").Of(nil, body))}, nil
	}
	sent, err := w.send(r.Context(), h, h.message(drivers.Header(r.Header), body))
	switch {
	case errors.Is(err, drivers.ErrTooLarge):
		return nil, w.refuse(h, tooLarge, err)
	case errors.Is(err, drivers.ErrInvalid):
		return nil, w.refuse(h, invalid, err)
	case err != nil:
		return nil, w.refuse(h, notStored, err)
	case sent.Duplicate:
		w.requests.WithLabelValues(h.Name, "duplicate").Inc()
	default:
		w.requests.WithLabelValues(h.Name, "stored").Inc()
	}
	if h.Verify == slack { // Slack would show any other answer to the person who has typed a command
		return api.File{Type: "text/plain"}, nil
	}
	return Received{sent.ID, sent.Duplicate}, nil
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

// plainID matches the ids of events that every broker accepts as the id of a message.
var plainID = lazy.Regexp(`^[\w.:-]+$`)

// message returns the message for a request that is verified.
func (h *hook) message(header drivers.Header, body []byte) drivers.Message {
	m := drivers.Message{Job: h.Job, Payload: body, Headers: drivers.Header{}}
	for _, name := range h.Headers {
		if value, ok := header.Get(name); ok {
			m.Headers.Set(name, value)
		}
	}
	m.Headers.Set("Webhook-Name", h.Name)
	var event string
	for i := 0; i < len(h.IDs) && event == ""; i++ {
		event = h.IDs[i].Of(header, body)
	}
	if len(event) <= drivers.MaxName && plainID.MatchString(event) {
		m.ID = event
	}
	switch action, _ := m.Headers.Get(shopifyEvent); {
	case len(h.IDs) == 0:
	case action != "": // two subscriptions can deliver the same, and one action in a shop can have several topics and bodies
		topic, _ := m.Headers.Get(shopifyTopic)
		m.Key = h.keyOf(action+"\n"+topic, body)
	case event != "":
		m.Key = h.keyOf(event, nil)
	case schemes[h.Verify].timed: // such as a command in Slack, which must not run again if its request is repeated
		m.Key = h.keyOf(schemes[h.Verify].read(h, http.Header(header)).before, body)
	}
	return m
}

// keyOf returns the idempotency key for what identifies an event.
func (h *hook) keyOf(text string, body []byte) string {
	return fmt.Sprintf("webhook/%s/%.16x", h.Name, sha256.Sum256(append([]byte(text+"\n"), body...)))
}

// sendBudget is how long the broker may take for a message.
const sendBudget = 30 * time.Second

// send goes on if the provider hangs up, because not all providers try again.
func (w *Webhooks) send(ctx context.Context, h *hook, m drivers.Message) (drivers.Sent, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sendBudget)
	defer cancel()
	q, err := w.site.Queue(ctx, h.Queue)
	if err != nil {
		return drivers.Sent{}, err
	}
	if !q.Info().Caps.Keys {
		m.Key = ""
	}
	ms := []drivers.Message{m}
	if err := (api.Caller{}).BindCustomers(w.site.Config(), w.site.Owners, h.Queue, ms); err != nil {
		return drivers.Sent{}, err
	}
	sent, err := w.site.Send(ctx, h.Queue, ms)
	if err = cmp.Or(err, drivers.FirstError(sent)); err != nil {
		return drivers.Sent{}, err
	}
	return sent[0], nil
}
