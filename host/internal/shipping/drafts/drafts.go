// Package drafts is the feature that runs a module once with the settings, secrets and stored values of a plan's handler, and
// without its effects on the host.
package drafts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/api"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/customers"
	"github.com/guesthand/guesthand/host/internal/feature"
	"github.com/guesthand/guesthand/host/internal/shipping"
	"github.com/guesthand/guesthand/host/internal/shipping/deploys"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/internal/standin"
)

// Feature describes the drafts.
var Feature = feature.Feature{Open: open, Routes: []api.Route{
	{Pattern: "POST /v1/handlers/{job}/try", Roles: api.Deploy, Reach: api.ByJob, Handle: feature.Handle(serve), Operation: api.Operation{
		ID: "tryDraft", Summary: "Run a draft of a plan's handler once; the module must be the last part", Answer: Report{},
		Body:       api.FileForm{deploys.MessagePart, deploys.SidecarPart, deploys.SecretsPart, deploys.ModulePart},
		Parameters: "plan customer", Own: map[string]api.Parameter{"plan": api.Query("string", "The plan of a job that is not deployed yet")}}}}}

// The most drafts that a host runs at once.
const mostOfCustomer, mostInAll = 2, 8

// Drafts runs the drafts of one host.
type Drafts struct {
	site *feature.Site
	// life ends when the host closes, which ends all drafts.
	life context.Context

	mu      sync.Mutex
	running map[string]int // by customer
	total   int
	ended   sync.WaitGroup
}

func open(ctx context.Context, site *feature.Site) (feature.Part, error) {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	d := &Drafts{site: site, life: life, running: map[string]int{}}
	return feature.Part{Value: d, Close: func(context.Context) error {
		d.mu.Lock()
		end()
		d.mu.Unlock()
		d.ended.Wait()
		return nil
	}}, nil
}

// Message is the part of the form that describes the run.
type Message struct {
	Queue   string         `json:"queue,omitempty"`
	Text    string         `json:"payload,omitempty"`
	Payload []byte         `json:"payload_base64,omitempty"`
	Headers drivers.Header `json:"headers,omitempty"`
	// HTTP answers all requests in place of the servers, unless it is nil.
	HTTP []standin.Call `json:"http"`
}

func (m *Message) read(from io.Reader) error {
	if err := api.DecodeJSON(http.MaxBytesReader(nil, io.NopCloser(from), api.MaxBody), m); err != nil {
		return fmt.Errorf("the part %s: %w", deploys.MessagePart, err)
	}
	if m.Text != "" && len(m.Payload) > 0 {
		return errors.New("a message has either payload or payload_base64")
	}
	m.Payload = append(m.Payload, m.Text...)
	for i := range m.HTTP {
		if err := m.HTTP[i].Check(engine.Capabilities()[httpCapability]); err != nil {
			return fmt.Errorf("http: %w", err)
		}
	}
	return nil
}

func serve(d *Drafts, r *api.Request) (any, error) { return deploys.ForJob(d.try)(r) }

func (d *Drafts) try(r *api.Request, shipper *shipping.Shipper, job string) (any, error) {
	u, err := deploys.DescribeUpload(r, job)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(d.life, cancel)()
	t := trial{site: d.site, engine: shipper.Engine}
	var report Report
	err = deploys.WithForm(r, &u, t.message.read, func() (err error) {
		if t.handler, t.settings, err = shipper.Draft(ctx, u); err != nil {
			return err
		}
		if err := d.admit(ctx, r.Caller, &t); err != nil {
			return err
		}
		leave, err := d.enter(t.handler.Customer)
		if err != nil {
			return err
		}
		defer leave()
		module, err := io.ReadAll(u.Module)
		if err == nil {
			report, err = t.run(ctx, module)
		}
		return err
	})
	r.Audit = []any{"customer", t.handler.Customer, "digest", report.Digest, "outcome", report.Outcome}
	return report, err
}

// admit completes the message of a trial, and refuses the trial where a host would not run that message now.
func (d *Drafts) admit(ctx context.Context, by api.Caller, t *trial) error {
	c, h, m := d.site.Config(), &t.handler, &t.message
	queues := slices.DeleteFunc(slices.Sorted(maps.Keys(c.Queues)), func(name string) bool {
		q := c.Queues[name]
		return cmp.Or(m.Queue, name) != name || q.Route(h.Job) != h.Job || q.CheckJob(h.Job) != nil ||
			!(api.Caller{Places: by.Places}).Covers(name, h.Job)
	})
	if len(queues) == 0 {
		return fmt.Errorf("%s runs in no such queue that the token reaches: %w", h.Job, drivers.ErrInvalid)
	}
	m.Queue = queues[0]
	ms := []drivers.Message{{Job: h.Job, Headers: m.Headers, Payload: m.Payload}}
	owner := func(string) record.Owner { return record.Owner{Customer: h.Customer} }
	if err := cmp.Or(m.Headers.CheckProducer(), api.Caller{}.BindCustomers(c, owner, m.Queue, ms)); err != nil {
		return err
	}
	m.Headers = ms[0].Headers
	if len(m.Payload) > h.Payload {
		return fmt.Errorf("the payload has %d bytes, but the handler takes %s: %w", len(m.Payload), config.FormatSize(uint64(h.Payload)),
			drivers.ErrTooLarge)
	}
	if feature.Of[customers.Customers](d.site.Parts).Paused(h.Customer, h.Plan, m.Queue, h.Job) {
		return api.WithStatus(http.StatusConflict, fmt.Errorf("the customer %s is paused", h.Customer))
	}
	if limiter := d.site.Host.Limits(m.Queue); limiter != nil {
		if _, until := limiter.OverBudget(ctx, h.Job, h.Limits, t.delivery()); !until.IsZero() {
			return api.WithStatus(http.StatusTooManyRequests, fmt.Errorf("the processor time of %s is spent; try again at %s",
				h.Customer, until.UTC().Add(time.Second).Format(time.RFC3339)))
		}
	}
	return nil
}

// enter takes one of the places for drafts.
func (d *Drafts) enter(customer string) (leave func(), err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.life.Err() != nil:
		return nil, api.WithStatus(http.StatusServiceUnavailable, errors.New("the host is stopping"))
	case d.running[customer] >= mostOfCustomer || d.total >= mostInAll:
		return nil, api.WithStatus(http.StatusTooManyRequests,
			fmt.Errorf("a host runs at most %d drafts at once, and %d of one customer; try again later", mostInAll, mostOfCustomer))
	}
	d.running[customer]++
	d.total++
	d.ended.Add(1)
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.running[customer]--; d.running[customer] == 0 {
			delete(d.running, customer)
		}
		d.total--
		d.ended.Done()
	}, nil
}
