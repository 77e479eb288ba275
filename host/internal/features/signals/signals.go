// Package signals is the feature that keeps a trace of each signal: who has sent it, when, and which messages were waiting.
//
// The traces are in the store, so they outlast their hosts, and a command can write one while no host runs. pages.go has their format.
package signals

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/payloads"
)

// Feature describes the traces of signals.
var Feature = feature.Feature{Stores: stores, Open: open, Routes: []api.Route{
	{Pattern: "GET /v1/queues/{queue}/signals", Roles: api.Read, Reach: api.InQueue, Handle: feature.Handle(list), Operation: api.Operation{
		ID: "listSignals", Summary: "The signals that were sent, newest first", Parameters: "search id limit", Answer: api.List[Trace]{},
		Own: map[string]api.Parameter{
			"search": api.Query("string", "A part of the signal's name or sender"),
			"id":     api.Query("string", "Only the signals for which this message was waiting"),
		}}},
}}

const (
	// maxWaited is how many of the waiting messages a trace names, and maxPayload how many bytes of its payload it has.
	maxWaited  = 10
	maxPayload = 1 << 10
	// writeTime is how long a signal's answer waits for its trace.
	writeTime = 3 * time.Second
)

// Trace describes a signal that was stored.
type Trace struct {
	At   time.Time `json:"at"`
	Name string    `json:"name"` // with the secrets of durable handlers masked
	// Sender is the name of a token, or says who else has sent the signal. Client is the address of a request.
	Sender string `json:"sender"`
	Client string `json:"client,omitempty"`
	// Waiting counts the messages that were waiting for the signal, and Waited has the ids of the first ones.
	Waiting int      `json:"waiting"`
	Waited  []string `json:"waited"`
	// Message has the payload, by the ledger's rules. It is nil if the ledger keeps none.
	Message *ledger.Message `json:"message,omitempty"`
}

// Query selects traces.
type Query struct {
	Queue, Search, ID string
	Limit             int
}

// Values returns the query of a request.
func (q Query) Values() url.Values {
	return url.Values{"search": {q.Search}, "id": {q.ID}, "limit": {strconv.Itoa(q.Limit)}}
}

// Service lists traces. Signals and the API's client implement it.
type Service interface {
	Signals(ctx context.Context, q Query) ([]Trace, error)
}

// Signals keeps the traces of each queue.
type Signals struct {
	site  *feature.Site
	books map[string]*book // by queue
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	all := &Signals{s, map[string]*book{}}
	for queue := range s.Config().Queues {
		broker, existing := s.Config().BucketBroker(queue), bucket
		existing.Existing = true
		all.books[queue] = &book{queue: queue, bucket: s.Bucket(broker, bucket), existing: s.Bucket(broker, existing)}
	}
	return feature.Part{Value: all}, nil
}

type senderKey struct{}

// From returns the context for a signal that a request sends.
func From(ctx context.Context, token, client string) context.Context {
	return context.WithValue(ctx, senderKey{}, Trace{Sender: token, Client: client})
}

// Note keeps the trace of a signal. The signal is stored already, so an error is only logged.
func (s *Signals) Note(ctx context.Context, queue, name string, payload []byte, waited []string) {
	t, ofRequest := ctx.Value(senderKey{}).(Trace)
	if !ofRequest {
		t.Sender = s.site.Name
		if u, err := user.Current(); err == nil {
			t.Sender = u.Username + " on " + s.site.Name
		}
	}
	t.At, t.Waiting, t.Waited = time.Now().UTC(), len(waited), append([]string{}, waited[:min(len(waited), maxWaited)]...)
	t.Name, t.Message = payloads.OfSignal(s.site.Config(), s.durableHandlers(), name, payload, maxPayload)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTime)
	defer cancel()
	if err := s.books[queue].add(ctx, t); err != nil {
		s.site.Log.Warn("a signal was sent, but has left no trace", logkey.Queue, queue, "sender", t.Sender, logkey.Error, err)
	}
}

// durableHandlers returns the handlers that can wait for a signal. A command knows only those of the configuration, whose sidecars
// may make them durable.
func (s *Signals) durableHandlers() []config.Handler {
	if s.site.Host == nil {
		return slices.Collect(maps.Values(s.site.Config().Handlers))
	}
	return slices.DeleteFunc(slices.Collect(maps.Values(s.site.Host.Worker().Plugins.Handlers())), func(h config.Handler) bool { return h.Durable == nil })
}

// Signals implements Service.
func (s *Signals) Signals(ctx context.Context, q Query) ([]Trace, error) {
	if err := s.site.Known(q.Queue); err != nil {
		return nil, err
	}
	if b := s.site.Config().Brokers[s.site.Config().BucketBroker(q.Queue)]; b.NeedsStore() {
		return nil, fmt.Errorf("broker %s cannot keep signals; name one that can under [store]: %w", b.Name, drivers.ErrUnsupported)
	}
	found, handlers, search := []Trace{}, s.durableHandlers(), strings.ToLower(strings.TrimSpace(q.Search))
	mask := payloads.SignalNames(s.site.Config(), handlers) // the sender's process may not have known all secrets
	err := s.books[q.Queue].each(ctx, func(t Trace) bool {
		t.Name = mask(t.Name)
		if strings.Contains(strings.ToLower(t.Name+"\n"+t.Sender), search) && (q.ID == "" || slices.Contains(t.Waited, q.ID)) {
			found = append(found, t)
		}
		return len(found) < cmp.Or(q.Limit, api.MaxPage)
	})
	return found, err
}

func list(s *Signals, r *api.Request) (any, error) {
	v := r.URL.Query()
	limit, err := api.Limit(v)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, drivers.ErrInvalid)
	}
	all, err := s.Signals(r.Context(), Query{r.PathValue("queue"), v.Get("search"), v.Get("id"), limit})
	if !r.Caller.Has(api.Details) {
		for i := range all {
			all[i].Message = nil
		}
	}
	return api.ListOf(all), err
}
