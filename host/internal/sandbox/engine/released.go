package engine

import (
	"cmp"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/dns"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/kv"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/send"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/tcp"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/web"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// This file keeps released API working: names whose types have moved to other packages, and the fields of Config and Input
// that grant or observe one particular capability. It is the only file of the engine that knows capabilities by name. A new
// capability needs nothing here.

// These types describe a run's calls and their answers. See packages capability and tape.
type (
	// HTTP makes one handler's requests.
	HTTP = web.Client
	// Send is a message that is sent if the run that asked for it succeeds.
	Send = capability.Send
	// OutsideCall is a call of a capability.
	OutsideCall = capability.Call
	// Answer is what an OutsideCall returned.
	Answer = capability.Answer

	// Origin is the time and the random seed that an instance finds while it starts.
	Origin = tape.Origin
	// Wait is what the guest learned when it asked which of its calls have an answer.
	Wait = tape.Wait
	// Tick says that the guest's clock moved.
	Tick = tape.Tick
	// RefusedSend is a message that its queue would not accept.
	RefusedSend = tape.RefusedSend

	// Journal keeps what the runs of one message did.
	Journal = tape.Journal
	// Step is something that a durable run did or learned.
	Step = tape.Step
	// RunStart marks the place in a journal where another run of the message began.
	RunStart = tape.RunStart
	// Sleep is a sleep that was too long to wait for, so the run ended and a later run continues.
	Sleep = tape.Sleep
	// StepCall is an OutsideCall without its body.
	StepCall = tape.StepCall
	// StepAnswer is what a call returned.
	StepAnswer = tape.StepAnswer
	// Difference says how a durable run's calls differ from those of the earlier runs of its message.
	Difference = tape.Difference
)

// A Journal returns these errors.
var (
	ErrTaken       = tape.ErrTaken
	ErrJournalFull = tape.ErrJournalFull
	ErrBadSignal   = tape.ErrBadSignal
)

// Record is what one run was given, what the outside answered, and how the run ended. A run that is replayed from it
// finds the same time, random numbers and answers, and calls nothing outside.
type Record tape.Record

// MaxRecord is the size of the largest record, in bytes of payload, calls and results. A larger one is incomplete.
const MaxRecord = tape.MaxRecord

// Size returns about how many bytes the record takes.
func (r *Record) Size() int { return (*tape.Record)(r).Size() }

// Input returns the message of the record, to be replayed.
func (r *Record) Input() Input {
	return Input{ID: r.ID, Job: r.Job, Queue: r.Queue, Tally: r.Tally, MaxAttempts: r.MaxAttempts, EnqueuedAt: r.EnqueuedAt,
		Headers: r.Headers, Payload: r.Payload, State: r.State, Mark: r.Mark, Replay: r, QueueARN: r.QueueARN, Subject: r.Subject}
}

// NewOrigin returns an Origin with new random numbers and the current time.
func NewOrigin() *Origin { return tape.NewOrigin() }

// Outbox knows the queues that messages can be sent to.
type Outbox interface {
	// Check returns an error if the queue would not accept the message: ErrTooLarge, ErrInvalid or
	// ErrUnsupported of package drivers, or another error if there is no such queue.
	Check(queue string, m *drivers.Message) error
}

// grantsOf returns what a handler was granted, by the configuration key of each capability. A capability without a key is
// listed under its name.
func grantsOf(cfg *Config) map[string]any {
	values := kv.Grant{MaxBytes: cfg.KVBytes}
	if cfg.Customer != "" {
		values.MaxPlanned = kv.MaxPlannedInPlan(cfg.Sends)
	}
	grants := map[string]any{kv.Kind.Key: values}
	if cfg.HTTP != nil {
		grants[web.Kind.Key] = &web.Grant{Client: cfg.HTTP, Calls: cfg.HTTPCalls}
	}
	if len(cfg.Send) > 0 {
		grants[send.Kind.Key] = &send.Grant{Queues: cfg.Send, Messages: cfg.Sends, Bytes: cfg.SendBytes}
	}
	for key, settings := range cfg.Grants {
		if settings != nil {
			grants[key] = settings
		}
	}
	lookups := &dns.Grant{Database: cfg.Grants[sql.Kind.Key].Text(sql.Kind.Resources.Key)}
	for _, k := range []*capability.Kind{tcp.Kind, web.Kind} {
		if grants[k.Key] != nil {
			lookups.Through = append(lookups.Through, k)
		}
	}
	grants[dns.Kind.Name] = lookups
	return grants
}

// grant returns the handler's grant for a capability, or nil. With a StandIn a handler needs no grant for requests, but the
// limit on their number still holds.
func (cs *calls) grant(k *capability.Kind) any {
	m := cs.c.run.m
	if k == web.Kind && m.cfg.HTTP == nil && cs.usesStandIn(k, k.Ops[0]) {
		return &web.Grant{Calls: m.cfg.HTTPCalls}
	}
	s := cs.c.StandIn
	if k == dns.Kind && s != nil && !s.Has(k.Name) && (s.Has(web.Kind.Name) || s.Has(tcp.Kind.Name)) {
		return nil // a test's servers need not exist, so their names must not be looked up
	}
	return m.grants[cmp.Or(k.Key, k.Name)]
}

// notifyReleasedObserver calls Input.OnHTTP after a request.
func notifyReleasedObserver(in *Input, x *exchange, began time.Time, err error) {
	if in.OnHTTP == nil || x.Kind != web.Kind || !x.Op.Taped() {
		return
	}
	status := 0
	if x.Answer != nil {
		status = x.Answer.Status
	}
	in.OnHTTP(x.Name, x.Target, status, began, err)
}

// extismRequestFuncs are the functions through which Extism plug-ins make HTTP requests.
var extismRequestFuncs = []hostFunc{
	{"http_request", []api.ValueType{i64, i64}, []api.ValueType{i64}, extismRequest},
	{"http_status_code", nil, []api.ValueType{i32}, func(c *Call, _ api.Module, stack []uint64) { result(stack, c.run.kernel.status) }},
	{"http_headers", nil, []api.ValueType{i64}, extismHeaders},
}

var ownerInExtism = map[string]*capability.Kind{extismModule + ".http_request": web.Kind}

// extismRequest returns the block with the response's body, or 0 if the body is empty. An error ends the run, as in Extism,
// because SDKs have no other way to report it.
func extismRequest(c *Call, _ api.Module, stack []uint64) {
	k := c.run.kernel
	k.status = 0
	a, err := web.ExtismRequest((*capabilityRun)(c), k.block(c, "http_request", stack[0]), k.block(c, "http_request", stack[1]))
	if err != nil {
		c.abort(abi.Trap, "http_request: "+err.Error())
	}
	k.Release(stack[0])
	k.Release(stack[1])
	k.status = int32(a.Status)
	stack[0] = k.give(c, a.Body)
}

func extismHeaders(c *Call, _ api.Module, stack []uint64) {
	b, err := web.ExtismHeaders((*capabilityRun)(c))
	if err != nil { // the headers are strings, so encoding them never fails
		c.abort(abi.Trap, "http_headers: "+err.Error())
	}
	stack[0] = c.run.kernel.give(c, b)
}

// noteBucket notes in a record whether the run has a bucket. A replay gets a placeholder if the recorded run had a bucket.
// The tape answers all calls, so nothing uses the placeholder.
func (rec *recording) noteBucket(record *tape.Record) {
	c := rec.c
	if rec.isReplay() && !rec.hasJournal() {
		c.Bucket = nil
		if c.Replay.KV {
			c.Bucket = struct{ drivers.Bucket }{}
		}
	}
	record.KV = c.Bucket != nil
}
