package config

import (
	"cmp"
	"crypto/sha256"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
	kinds "github.com/guesthand/guesthand/host/internal/sandbox/instance/builtin"
)

// Bounds of a handler's limits, in bytes.
const (
	page      = 64 << 10
	maxMemory = 4 << 30 // a 32-bit guest cannot address more
	maxBytes  = 1 << 30

	minCompileMemory = 64 << 20 // the smallest module needs this much
)

// maxConcurrency is the highest concurrency of a queue or handler.
const maxConcurrency = 10000

// maxSendTotal is the largest count that a message's header can hold.
const maxSendTotal = 1_000_000

const (
	secretsAtStart     = "secrets_at_start"
	sendAsCustomer     = "send_as_customer"
	scheduledElsewhere = "scheduled_elsewhere"
	optionalPackages   = "optional_packages"
	preparePackages    = "prepare_packages"
	randomAtStart      = "random_at_start"
	hidePayload        = "hide_payload"
	redact             = "redact"
)

// packageName matches the name of a module in Python, or of a package in npm.
var packageName = lazy.Regexp(`^(@[\w.-]+/)?\w[\w.-]*$`)

func defaultHandler() Handler {
	return Handler{Timeout: 30 * time.Second, Memory: 64 << 20, Instances: "fresh", Recycle: 10000,
		Payload: 8 << 20, Result: 1 << 20, Error: 16 << 10, Log: 256 << 10, CallDepth: 10000,
		SendMax: 10_000, SendTotal: maxSendTotal, SendBytes: 16 << 20,
		StartTimeout: 30 * time.Second, CompileMemory: 2 << 30, CompileTime: 2 * time.Minute, Optimize: true}
}

// handlerFields returns the keys of [handlers.JOB]. Each has the name of its field: send_max is SendMax.
// A capability without a field describes its key itself.
func handlerFields(h *Handler) Fields {
	known := Fields{
		"timeout":        Duration(&h.Timeout),
		"cpu":            processorTime(&h.CPU),
		"memory":         Size(&h.Memory, page, maxMemory),
		"concurrency":    Integer(&h.Concurrency, 0, maxConcurrency),
		"rate":           Optional(&h.Rate, Parsed(&h.Rate, "10/s", ParseRate)),
		"limits":         sharedLimits(&h.Limits),
		"unique":         unique(&h.Unique),
		"debounce":       debounce(&h.Debounce),
		"priority":       OneOf(&h.Priority, "high", "normal", "low"),
		"instances":      instances(&h.Instances),
		"retry":          retry(&h.Retry),
		"recycle":        Integer(&h.Recycle, 1, math.MaxInt32),
		"payload":        Size(&h.Payload, 1, maxBytes),
		"result":         Size(&h.Result, 1, maxBytes),
		"error":          Size(&h.Error, 1, maxBytes),
		"log":            Size(&h.Log, 1, maxBytes),
		"call_depth":     Integer(&h.CallDepth, 1, math.MaxInt32),
		"start_timeout":  Duration(&h.StartTimeout),
		"compile_memory": Size(&h.CompileMemory, minCompileMemory, 1<<40),
		"compile_time":   Duration(&h.CompileTime),
		"optimize":       Boolean(&h.Optimize),
		"sha256":         Parsed(&h.SHA256, "9f86d0...", parseDigest),
		"function":       Text(&h.Function, "run"),
		"config":         texts(&h.Config, AnyText),
		"secrets":        texts((*map[string]string)(&h.Secrets), secret),
		"http":           httpGrants(&h.HTTP),
		"kv":             keyValue(&h.KV),
		"record":         recording(&h.Record),
		"durable":        durability(&h.Durable),
		"send":           List(&h.Send, "default", Must(validPlace, "is neither QUEUE nor QUEUE/JOB; "+QueueNameRule)),
		"send_max":       Integer(&h.SendMax, 1, 100_000),
		"send_total":     Integer(&h.SendTotal, 0, maxSendTotal),
		"send_bytes":     Size(&h.SendBytes, 1, maxBytes),
	}
	known[folders.Key] = h.grantFolders
	known[sendAsCustomer] = Boolean(&h.SendAsCustomer)
	known[scheduledElsewhere] = List(&h.ScheduledElsewhere, "cleanup", Must(func(name string) bool { return name != "" }, "is empty"))
	known[optionalPackages] = List(&h.OptionalPackages, "ujson", Must(func(name string) bool { return name != "" }, "is empty"))
	known[preparePackages] = List(&h.PreparePackages, "my_sdk", Must(packageName.MatchString,
		"is not the name by which a handler imports a package; name each package by itself"))
	known[hidePayload] = Boolean(&h.HidePayload)
	known[redact] = redactedNames(&h.Redact)
	known[secretsAtStart] = Boolean(&h.SecretsAtStart)
	known[randomAtStart] = drawers(&h.RandomAtStart)
	for _, k := range builtin.All {
		if k.Key != "" && known[k.Key] == nil {
			known[k.Key] = h.grant(k)
		}
	}
	return known
}

// grant reads KEY = true or KEY = { ... } of a capability, or KEY = "NAME" of its resource.
func (h *Handler) grant(k *capability.Kind) Setter {
	return func(n Node) {
		n.accepts(booleanShape)
		if k.Resources != nil {
			n.accepts(stringShape)
		}
		settings := drivers.Settings{}
		if on, short := n.Value.(bool); short && !on {
			settings = nil
		} else {
			if _, named := n.Value.(string); named && k.Resources != nil {
				n.Value = map[string]any{k.Resources.Key: n.Value}
			} else if short {
				n.Value = map[string]any{}
			}
			before := len(n.issues)
			readSettings(n, Fields{}, k.Name, k.Settings, settings)
			n.checkFiles(k.Settings, settings)
			if k.Prepare != nil && len(n.issues) == before {
				if key, err := k.Prepare(settings); err != nil {
					n.Key(key).Fail("%v", err)
				}
			}
		}
		if h.Grants == nil {
			h.Grants = map[string]drivers.Settings{}
		}
		h.Grants[k.Key] = settings
	}
}

// processorTime reads a limit of processor time. A run is checked about once a millisecond, so a lower limit would mislead.
func processorTime(p *time.Duration) Setter { return Optional(p, DurationFrom(p, time.Millisecond)) }

// drawers reads a list of packages and lines.
func drawers(p *[]string) Setter {
	valid := func(s string) bool { return s != "" && !strings.Contains(s, "*") }
	return List(p, "job.js:3", Must(valid, "is neither a package nor FILE:LINE; guesthand inspect names them"))
}

// instances reads "auto" as "", which also stands for a key that is not written.
func instances(p *string) Setter {
	return func(n Node) {
		OneOf(p, append([]string{"auto"}, kinds.Names()...)...)(n)
		if *p == "auto" {
			*p = ""
		}
	}
}

// defaultInstances reads the key in [limits], where Default.Instances always names a mode.
func defaultInstances(l *Limits) Setter {
	return func(n Node) {
		instances(&l.Default.Instances)(n)
		l.AutoInstances = l.Default.Instances == ""
		l.Default.Instances = cmp.Or(l.Default.Instances, "fresh")
	}
}

// instances returns the default mode as a handler's table would have it: "" for "auto".
func (l *Limits) instances() string {
	if l.AutoInstances && l.Default.Instances == "fresh" {
		return ""
	}
	return l.Default.Instances
}

var (
	// harmless are the keys that every sidecar may have.
	harmless = []string{"timeout", "cpu", "memory", "concurrency", "rate", "limits", "instances", "retry", hidePayload, redact}
	// individual are the keys, beside grants, that have no default in [limits].
	individual = []string{"concurrency", "rate", "limits", "unique", "debounce", "priority",
		"retry", "sha256", "function", "record", "durable",
		folders.Key, randomAtStart, scheduledElsewhere, optionalPackages, preparePackages}
)

// grants returns the keys that give a handler access to something. A sidecar may have them if it is trusted.
func grants() []string {
	keys := []string{"config", "secrets", secretsAtStart}
	for _, k := range builtin.All {
		if k.Key != "" && !slices.Contains(individual, k.Key) {
			keys = append(keys, k.Key)
		}
	}
	return keys
}

// hasDefault reports whether [limits] has a default for a key of handlers.
func hasDefault(key string) bool {
	return !slices.Contains(grants(), key) && !slices.Contains(individual, key)
}

// field returns the field of a key.
func (h *Handler) field(key string) reflect.Value {
	if index, ok := fieldIndexes()[strings.ReplaceAll(key, "_", "")]; ok {
		return reflect.ValueOf(h).Elem().Field(index)
	}
	return reflect.ValueOf(&h.Grants).Elem()
}

// fieldIndexes has the fields of Handler by their names in lower case.
var fieldIndexes = sync.OnceValue(func() map[string]int {
	indexes := map[string]int{}
	for f := range reflect.TypeFor[Handler]().Fields() {
		indexes[strings.ToLower(f.Name)] = f.Index[0]
	}
	return indexes
})

// overlay replaces values of h with the written values of from. It merges config and secrets name
// by name.
func (h *Handler) overlay(from *Handler) {
	for key := range from.given {
		to, value := h.field(key), from.field(key)
		if value.Kind() == reflect.Map && !to.IsNil() {
			merged := reflect.MakeMap(to.Type())
			for _, m := range []reflect.Value{to, value} {
				for it := m.MapRange(); it.Next(); {
					merged.SetMapIndex(it.Key(), it.Value())
				}
			}
			value = merged
		}
		to.Set(value)
	}
}

// Sidecar is plugins/JOB.toml: the settings that a module's author ships with the module.
type Sidecar struct {
	File     string
	Job      string
	handler  Handler
	at       func(key ...string) Issue // returns an issue without a text for a key
	grants   []Issue                   // one for each key that is only allowed in a trusted sidecar
	warnings []Issue
	inPlan   []byte // its text, in a project with a plan
}

// ParseSidecar reads a sidecar. The file's name is the job's. Keys that only config.toml may set are issues.
// If the sidecar is not trusted, so are keys that grant access, and it cannot use environment variables.
func ParseSidecar(file string, data []byte, trusted bool) (*Sidecar, error) {
	return new(Config).ParseSidecar(file, data, trusted)
}

func (r *reader) sidecar(data []byte, trusted bool) (*Sidecar, error) {
	s := &Sidecar{File: r.file, Job: strings.TrimSuffix(filepath.Base(r.file), ".toml")}
	s.handler.Job = s.Job
	root, ok := r.decode(data)
	if !ok {
		return nil, r.result()
	}
	known := handlerFields(&s.handler)
	for key := range known {
		switch granted := slices.Contains(grants(), key); {
		case granted && !trusted:
			known[key] = func(n Node) {
				n.Fail("grants access, so it can only be set in config.toml, under [handlers.%s]; "+
					"trust_sidecars = true there allows it here", s.Job)
			}
		case !granted && !slices.Contains(harmless, key):
			known[key] = func(n Node) { n.Fail("can only be set in config.toml, under [handlers.%s]", s.Job) }
		}
	}
	r.secrets = &sidecarSecrets{dir: r.dir, digests: map[string][sha256.Size]byte{}}
	s.handler.given = root.Table(known)
	if len(r.secrets.digests) > 0 {
		s.handler.fromSidecar = r.secrets
	}
	s.at = func(key ...string) Issue { return root.Key(key...).issue("") }
	for _, key := range grants() {
		if s.handler.given[key] {
			s.grants = append(s.grants, root.Key(key).issue("grants access, but sidecars are not trusted any more"))
		}
	}
	if err := r.result(); err != nil {
		return nil, err
	}
	s.warnings = slices.Concat(r.warnings, r.unchecked)
	return s, nil
}

// Handler returns the settings of a job. Each key comes from the first of these that has it: [handlers.JOB],
// the sidecar, [limits], the defaults. s may be nil. The sidecar's values are lowered to the maximums in [limits].
// The error is an *Error if the sidecar exceeds its rights. Callers must not change maps, slices and pointers of the
// result: they are shared.
func (c *Config) Handler(job string, s *Sidecar) (Handler, error) {
	r, err := c.Resolve(job, s)
	return r.Handler, err
}

// Resolved is the settings of a job, and how they came about.
type Resolved struct {
	Handler Handler
	// AutoInstances is true if instances is "auto" or not written. Handler.Instances is "fresh" then, but a module may
	// have another default.
	AutoInstances bool
	// Warnings name the values of the sidecar that were lowered, or that are in doubt.
	Warnings []Issue
}

// Resolve is Handler with more details.
func (c *Config) Resolve(job string, s *Sidecar) (r Resolved, err error) {
	if plan := c.planOfProject(); plan != "" {
		return c.resolveInProject(plan, job, s)
	}
	h := c.Limits.Default
	h.Job, h.given, h.written = job, nil, nil
	h.Instances = c.Limits.instances()
	own := c.Handlers[job]
	redacted := allRedacted(h.Redact, own.Redact)
	if s != nil {
		redacted = allRedacted(redacted, s.handler.Redact)
		if issues := c.overreach(s, own.given); len(issues) > 0 {
			return r, &Error{Issues: issues}
		}
		var allowed Handler
		allowed, r.Warnings = c.capped(s, own.given)
		r.Warnings = append(r.Warnings, s.warnings...)
		h.overlay(&allowed)
		h.fromSidecar = s.handler.fromSidecar
	}
	h.overlay(&own)
	h.Redact = redacted
	if h.Concurrency == 0 && !own.given["concurrency"] {
		h.Concurrency = c.Limits.Concurrency
	}
	if h.CPU == 0 && !own.given["cpu"] {
		h.CPU = c.Limits.CPU
	}
	r.AutoInstances = h.Instances == ""
	h.Instances = cmp.Or(h.Instances, "fresh")
	if h.Instances == "worker" {
		if h.Durable != nil || h.Record != nil {
			text := `instances = "worker" does not work with durable or record, because a run then depends on earlier ones; ` +
				`set instances = "fresh" here`
			return r, &Error{Issues: []Issue{{File: c.File, Key: "handlers." + job, Text: text}}}
		}
		written := own.given["recycle"] || (s != nil && s.handler.given["recycle"]) || h.Recycle != defaultHandler().Recycle
		if !written { // it starts once
			h.Recycle = math.MaxInt32
		}
	}
	c.inherit(&h)
	r.Handler = h
	return r, nil
}

// overreach returns an issue for each key of the sidecar that this configuration does not allow.
func (c *Config) overreach(s *Sidecar, own Keys) []Issue {
	var issues []Issue
	if !c.TrustSidecars {
		issues = append(issues, s.grants...)
	}
	if text := c.sidecarBucket(s); text != "" && !own["kv"] {
		issues = append(issues, Issue{File: s.File, Key: "kv", Text: text})
	}
	for _, place := range s.handler.Send {
		if text := c.sendProblem(place); text != "" && !own["send"] && !IsProject(c) {
			issues = append(issues, Issue{File: s.File, Key: "send", Text: text})
		}
	}
	for key, text := range c.missingResources(&s.handler) {
		if !own[key] {
			issues = append(issues, Issue{File: s.File, Key: key, Text: text})
		}
	}
	for key, text := range notDurable(s.handler.Grants) {
		if c.Handlers[s.Job].Durable != nil && !own[key] {
			issues = append(issues, Issue{File: s.File, Key: key, Text: text})
		}
	}
	sortIssues(issues)
	return slices.Clip(issues)
}

// Policy returns the retry policy for messages of a queue that h runs: the handler's, else the queue's, else
// policy.Unset.
func (c *Config) Policy(queue string, h Handler) policy.Policy {
	q := c.Queues[queue]
	return q.Policy(&h)
}

// Policy returns the retry policy of a handler on this queue: the handler's own, else the queue's, else the default.
func (q *Queue) Policy(h *Handler) policy.Policy {
	if h.Retry != nil {
		return *h.Retry
	}
	if q.Retry != nil {
		return *q.Retry
	}
	return policy.Unset()
}
