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
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
)

// Feature describes the drafts.
var Feature = feature.Feature{Open: open, Routes: []api.Route{
	{Pattern: "POST /v1/handlers/{job}/try", Roles: api.Deploy, Reach: api.ByJob, Handle: feature.Handle(serve), Operation: api.Operation{
		ID: "tryDraft", Summary: "Run a draft of a plan's handler once; the module must be the last part", Answer: Report{},
		Body:       api.FileForm{deploys.MessagePart, deploys.SidecarPart, deploys.SecretsPart, deploys.ModulePart},
		Parameters: "plan customer", Own: map[string]api.Parameter{"plan": api.Query("string", "The plan of a job that is not deployed yet")}}}}}

const (
	// The most drafts that a host runs at once.
	maxOfCustomer, maxInAll = 2, 8
	maxAnswers              = 1000
	// A draft has a place while its module arrives, and while it waits for the handler's limits.
	uploadBudget, limitsBudget = time.Minute, 2 * time.Second
	// sizeShare is how much larger compile_memory must be than a module, as in the plug-in directory.
	sizeShare = 8
)

// Drafts runs the drafts of one host.
type Drafts struct {
	site *feature.Site
	// life ends when the host closes, which ends all drafts.
	life context.Context
	// loads has a token for each draft that is being compiled.
	loads chan struct{}

	mu      sync.Mutex
	running map[string]*place // by customer
	plans   map[string]*place
	total   int
	ended   sync.WaitGroup
}

// place counts the drafts of one customer or plan, which are compiled one after the other.
type place struct {
	drafts int
	load   chan struct{}
}

func open(ctx context.Context, site *feature.Site) (feature.Part, error) {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	d := &Drafts{site: site, life: life, loads: make(chan struct{}, 2), running: map[string]*place{}, plans: map[string]*place{}}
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
	if len(m.HTTP) > maxAnswers {
		return fmt.Errorf("http may have %d answers", maxAnswers)
	}
	for i := range m.HTTP {
		if m.HTTP[i].Sent.Set { // nothing would bound the time of the comparisons
			return errors.New("http: an answer for a draft cannot have sent; choose it by method and url")
		}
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
		if err := d.admit(r.Caller, &t); err != nil {
			return err
		}
		c := d.site.Config()
		turns, leave, err := d.enter(t.handler.Customer, t.handler.Plan, len(c.Plans))
		if err != nil {
			return err
		}
		defer leave()
		t.turns = turns
		module, err := readModule(r, u.Module, t.handler.CompileMemory/sizeShare, c.Plans[t.handler.Plan])
		if err != nil {
			return err
		}
		now, _, err := shipper.Draft(ctx, u) // the customer may have been moved during the upload
		if err == nil && now.Plan != t.handler.Plan {
			err = api.WithStatus(http.StatusConflict, fmt.Errorf("the customer %s has just been moved to plan %s; try again", now.Customer, now.Plan))
		}
		if err == nil {
			report, err = t.run(ctx, module)
		}
		return err
	})
	r.Audit = []any{"customer", t.handler.Customer, "digest", report.Digest, "outcome", report.Outcome}
	return report, err
}

// admit completes the message of a trial, and refuses the trial where a host would not run that message.
func (d *Drafts) admit(by api.Caller, t *trial) error {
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
	bound := drivers.Message{Job: h.Job, Headers: m.Headers, Payload: m.Payload}
	err := cmp.Or(m.Headers.CheckProducer(), api.BindCustomer(&bound, c.Customer, h.Customer), api.BindCustomer(&bound, c.Queues[m.Queue].Fair, h.Customer))
	if err != nil {
		return err
	}
	m.Headers = bound.Headers
	if len(m.Payload) > h.Payload {
		return fmt.Errorf("the payload has %d bytes, but the handler takes %s: %w", len(m.Payload), config.FormatSize(uint64(h.Payload)),
			drivers.ErrTooLarge)
	}
	if feature.Of[customers.Customers](d.site.Parts).Paused(h.Customer, h.Plan, m.Queue, h.Job) {
		return api.WithStatus(http.StatusConflict, fmt.Errorf("the customer %s is paused", h.Customer))
	}
	pauses, err := d.site.Lookup().Pauses()
	if err != nil {
		return err
	}
	for queue := range c.Queues { // the draft must not evade the pause of its job by naming another queue
		for _, p := range pauses.Of(queue) {
			if p.Job == h.Job {
				return api.WithStatus(http.StatusConflict, fmt.Errorf("the job %s is paused", h.Job))
			} else if p.Job == "" && queue == m.Queue {
				return api.WithStatus(http.StatusConflict, fmt.Errorf("the queue %s is paused", queue))
			}
		}
	}
	return nil
}

func readModule(r *api.Request, from io.Reader, maximum uint64, plan config.Plan) ([]byte, error) {
	// This fails only if the connection is closed or has no deadlines.
	deadline := http.NewResponseController(r.Writer).SetReadDeadline
	_ = deadline(time.Now().Add(uploadBudget))
	bound := min(int64(maximum), cmp.Or(plan.MaxModule, int64(maximum)))
	module, err := io.ReadAll(io.LimitReader(from, bound+1))
	var rest int64
	if err == nil && int64(len(module)) > bound {
		rest, err = io.Copy(io.Discard, from) // the refusal names the whole size
	}
	if err := cmp.Or(err, shipping.CheckModuleSize(plan, int64(len(module))+rest)); err != nil {
		return nil, err
	}
	if uint64(len(module)) > maximum {
		return nil, shipping.Refuse("a module may have %s, an eighth of the plan's compile_memory", config.FormatSize(maximum))
	}
	_ = deadline(time.Time{}) // or it would end the request
	return module, nil
}

// later is the error for a draft that has not run, but may do so later.
func later(format string, args ...any) error {
	return api.WithStatus(http.StatusTooManyRequests, shipping.Refuse(format, args...))
}

// enter takes one of the places for drafts. plans is how many plans the host has. The draft needs room in each of turns while it is
// compiled.
func (d *Drafts) enter(customer, plan string, plans int) (turns []chan struct{}, leave func(), err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	own := cmp.Or(d.running[customer], &place{load: make(chan struct{}, 1)})
	ofPlan := cmp.Or(d.plans[plan], &place{load: make(chan struct{}, 1)})
	share := admit.PlanShare{Places: maxInAll, Taken: d.total, Own: ofPlan.drafts, Plans: plans, Busy: len(d.plans)}
	switch {
	case d.life.Err() != nil:
		return nil, nil, later("the host is stopping")
	case own.drafts >= maxOfCustomer || d.total >= maxInAll:
		return nil, nil, later("a host runs at most %d drafts at once, and %d of one customer; try again later", maxInAll, maxOfCustomer)
	case share.Room() == 0:
		return nil, nil, later("the customers of the plan %s run as many drafts as their share of the host allows; try again later", plan)
	}
	turns = []chan struct{}{own.load, d.loads}
	if plans > 1 { // slow compilations of one plan must not take all of d.loads
		turns = slices.Insert(turns, 1, ofPlan.load)
	}
	d.running[customer] = own
	d.plans[plan] = ofPlan
	own.drafts++
	ofPlan.drafts++
	d.total++
	d.ended.Add(1)
	return turns, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if own.drafts--; own.drafts == 0 {
			delete(d.running, customer)
		}
		if ofPlan.drafts--; ofPlan.drafts == 0 {
			delete(d.plans, plan)
		}
		d.total--
		d.ended.Done()
	}, nil
}
