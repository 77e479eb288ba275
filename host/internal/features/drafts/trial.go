package drafts

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logtext"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/mask"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup"
	"github.com/guesthand/guesthand/host/internal/pipeline/kvstage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// The bounds of a Report.
const (
	maxLog      = 64 << 10
	maxStartLog = 16 << 10
	maxRequests = 1000
	maxURL      = 2000
)

const httpCapability = "http"

// Report says what a draft has done.
type Report struct {
	Outcome      string  `json:"outcome"`
	Cause        string  `json:"cause"`
	Error        string  `json:"error"`
	DelayMS      int64   `json:"delay_ms"`
	Result       string  `json:"result"`
	ResultBase64 string  `json:"result_base64"` // set only if the result is not UTF-8
	DurationMS   float64 `json:"duration_ms"`
	CPUMS        float64 `json:"cpu_ms"`
	Digest       string  `json:"digest"`

	Log   []LogLine `json:"log"`
	Stack string    `json:"stack"` // where the run was, if it has trapped or was ended

	Requests []Request `json:"requests"`
	// MoreRequests is how many requests the list leaves out.
	MoreRequests int `json:"more_requests"`
	// Sends are the follow-up messages, none of which was sent.
	Sends []standin.Send `json:"sends"`
}

// LogLine is a record of a draft's log.
type LogLine struct {
	AfterMS int64  `json:"after_ms"`
	Level   string `json:"level"`
	Text    string `json:"text"`
	// Start is true for a line of the module's top level. AfterMS then counts from the beginning of the start.
	Start bool `json:"start,omitempty"`
}

// Request is an HTTP request of a draft. It has a status or an error.
type Request struct {
	Method     string  `json:"method"`
	URL        string  `json:"url"`
	Status     int     `json:"status"`
	Error      string  `json:"error"`
	DurationMS float64 `json:"duration_ms"`
}

// trial is one run of a draft.
type trial struct {
	site     *feature.Site
	engine   *engine.Engine
	handler  config.Handler
	settings engine.Config
	message  Message
	turns    []chan struct{}   // it needs room in each while it is compiled
	scrub    *secrets.Scrubber // set when the module is loaded
	startLog engine.StartLog

	mu       sync.Mutex
	requests []Request
	more     int
}

func (t *trial) delivery() *drivers.Delivery {
	return &drivers.Delivery{Job: t.handler.Job, Headers: t.message.Headers, Payload: t.message.Payload, EnqueuedAt: time.Now()}
}

// run starts the module, and gives it the message. The customer pays for both.
func (t *trial) run(ctx context.Context, module []byte) (Report, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if err := t.checkBudget(ctx); err != nil {
		return Report{}, err
	}
	meter := feature.Of[usage.Usage](t.site.Parts).Meter
	granted, closeHTTP := plugindir.WithHTTP(t.settings, t.handler, t.site.Host.Plugins.OnHTTP)
	defer closeHTTP()
	granted.OnCPU = func(used time.Duration) { meter.Outside(&t.handler, used) }
	t.startLog.Size = maxStartLog
	granted.StartLog = &t.startLog
	m, err := t.load(ctx, module, granted)
	if err != nil {
		return Report{}, shipping.Refuse("the host refuses the draft: %v", err)
	}
	defer m.Close()
	t.scrub = m.Scrubber()
	leave, err := t.enterLimits(ctx, stop) // only now, so that no real message waits for a compilation
	if err != nil {
		return Report{}, err
	}
	defer leave()
	if err := m.Start(ctx); err != nil {
		return Report{}, t.refuseStart(err)
	}
	call := engine.Call{Input: t.input()}
	defer context.AfterFunc(ctx, func() { call.Stop(abi.Cancelled) })()
	r := m.Run(&call)
	meter.Outside(&t.handler, r.CPU)
	return t.report(r, m.Info().Digest), nil
}

// refuseStart returns the error for a start that has failed. The log is a part of the text, because clients show only that.
func (t *trial) refuseStart(err error) error {
	text := err.Error()
	if t.startLog.Text != "" {
		text += mask.LogFollows + t.startLog.Text
	}
	return shipping.Refuse("the host refuses the draft: %s", t.scrub.String(text))
}

func (t *trial) checkBudget(ctx context.Context) error {
	limiter, h := t.site.Host.Limits(t.message.Queue), &t.handler
	if limiter == nil || len(h.Limits) == 0 {
		return nil
	}
	switch group, until := limiter.OverBudget(ctx, h.Job, h.Limits, t.delivery()); {
	case group.Unknown:
		return limit.ErrUnknown
	case !until.IsZero():
		return later("the processor time of %s is spent; try again at %s", h.Customer, until.UTC().Add(time.Second).Format(time.RFC3339))
	}
	return nil
}

// enterLimits takes from the shared limits what a message would. lost is called if another host may have taken the slot.
func (t *trial) enterLimits(ctx context.Context, lost func()) (leave func(), err error) {
	limiter, h := t.site.Host.Limits(t.message.Queue), &t.handler
	if limiter == nil || len(h.Limits) == 0 {
		return func() {}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, limitsBudget)
	defer cancel()
	claim := limiter.Claim(h.Job, h.Limits, t.delivery(), lost)
	defer claim.Quit()
	for {
		full, ok := claim.Enter(ctx)
		if ok {
			return claim.Leave, nil
		}
		if !claim.Wait(ctx, full) {
			return nil, later("a limit of %s has no room for another run; try again later", h.Customer)
		}
	}
}

func (t *trial) load(ctx context.Context, module []byte, c engine.Config) (*engine.Module, error) {
	for _, turn := range t.turns {
		select {
		case turn <- struct{}{}:
			defer func() { <-turn }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return t.engine.Load(ctx, module, c)
}

func (t *trial) input() engine.Input {
	c, h, m := t.site.Config(), &t.handler, &t.message
	in := engine.Input{ID: uuid.NewString(), Job: h.Job, Queue: m.Queue, EnqueuedAt: time.Now(), MaxAttempts: c.Policy(m.Queue, *h).MaxAttempts,
		Headers: m.Headers, Payload: m.Payload, Logger: slog.New(slog.DiscardHandler), KeepLog: maxLog, Observer: t, Outbox: t}
	if h.KV != nil {
		stored := t.site.Bucket(c.BucketBroker(m.Queue), drivers.BucketOptions{Name: h.KV.BucketName(h.Job), Existing: true})
		in.Bucket = &kvstage.Bucket{Bucket: &overlay{stored: stored, quota: *h.KV, written: map[string]*written{}}}
	}
	if m.HTTP != nil {
		in.StandIn = answers{standin.New("the list of answers", map[string][]standin.Call{httpCapability: m.HTTP}), h.HTTP}
	}
	return in
}

// answers answers only the requests that the deployed handler may make.
type answers struct {
	*standin.StandIn
	grant *config.HTTP
}

// Answer implements engine.StandIn.
func (a answers) Answer(capability string, c *engine.OutsideCall) (engine.Answer, error) {
	address, err := url.Parse(c.Target)
	var server egress.Target
	if err == nil {
		server, err = egress.ParseTarget(address.Scheme + "://" + address.Host)
	}
	if err != nil || a.grant == nil || !slices.ContainsFunc(a.grant.Allow, func(t egress.Target) bool { return t.Allows(server) }) {
		return engine.Answer{}, fmt.Errorf("%w: http.allow in the sidecar does not have this server", egress.ErrNotGranted)
	}
	return a.StandIn.Answer(capability, c)
}

// Check implements engine.Outbox with the rules for the deployed handler, whose job may not belong to the customer yet.
func (t *trial) Check(queue string, m *drivers.Message) error {
	from := *t.site.Host.Worker().StageQueues()[t.message.Queue]
	from.Host = new(*from.Host)
	from.Host.Customers = func(job string) string {
		if job == t.handler.Job {
			return t.handler.Customer
		}
		return t.site.Owners(job).Customer
	}
	return followup.Checker(&stage.Attempt{Queue: &from, Handler: &t.handler, Delivery: t.delivery()}).Check(queue, m)
}

// Called implements engine.Observer.
func (t *trial) Called(capability string, c *engine.OutsideCall, began time.Time, err error) {
	if capability != httpCapability {
		return
	}
	r := Request{Method: t.scrub.String(c.Name), URL: drivers.Abridge(t.scrub.String(c.Target), maxURL), DurationMS: millis(time.Since(began))}
	if err != nil {
		r.Error = t.scrub.String(err.Error())
	} else {
		r.Status = c.Answer.Status
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.requests) == maxRequests {
		t.more++
		return
	}
	t.requests = append(t.requests, r)
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

func (t *trial) report(r engine.Result, digest string) Report {
	output := t.scrub.Bytes(r.Output)
	report := Report{Outcome: r.End.Word(), Cause: r.End.CauseWord(), Error: t.scrub.String(cmp.Or(r.End.Text, r.End.Outcome.Text)),
		DelayMS: r.End.Outcome.Delay.Milliseconds(), Result: string(output), DurationMS: millis(r.Duration), CPUMS: millis(r.CPU),
		Digest: digest, Log: []LogLine{}, Requests: append([]Request{}, t.requests...), MoreRequests: t.more, Sends: t.sends(r.Sends)}
	if !utf8.Valid(output) {
		report.Result, report.ResultBase64 = "", base64.StdEncoding.EncodeToString(output)
	}
	report.addLog(t.startLog.Text, true)
	report.addLog(r.KeptLog, false)
	return report
}

// addLog appends the records of a log, and sets the stack. The engine has masked both.
func (r *Report) addLog(log string, start bool) {
	records, stack := logtext.Parse(log)
	for _, one := range records {
		r.Log = append(r.Log, LogLine{max(0, one.After.Milliseconds()), strings.ToLower(one.Level.String()), one.Text, start})
	}
	r.Stack = stack
}

// sends returns the follow-up messages without the job's secrets.
func (t *trial) sends(all []engine.Send) []standin.Send {
	all = slices.Clone(all)
	for i := range all {
		m := &all[i].Message
		m.Job, m.Key, m.Payload = t.scrub.String(m.Job), t.scrub.String(m.Key), t.scrub.Bytes(m.Payload)
		headers := drivers.Header{}
		for name, values := range m.Headers {
			name = t.scrub.String(name)
			for _, value := range values {
				headers[name] = append(headers[name], t.scrub.String(value))
			}
		}
		m.Headers = headers
	}
	return standin.Sends(all)
}
