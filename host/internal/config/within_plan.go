package config

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// maxPlanServers is the most servers that a handler of a plan may allow.
const maxPlanServers = 100

// ResolveInPlan is Resolve for a handler of a plan. Its settings come only from the plan and its sidecar, and never from the
// environment or a file. Customer, Secrets and the name of the bucket are left to the caller.
//
// excess names each value of the sidecar that is more than the plan allows. The result has the plan's value in its place, or
// lacks that grant. The error is an *Error if the sidecar is wrong whatever the plan allows, or if the plan does not exist.
func (c *Config) ResolveInPlan(plan, job string, sidecar []byte) (r Resolved, excess []Issue, err error) {
	p, ok := c.Plans[plan]
	if !ok {
		return r, nil, &Error{Issues: []Issue{{Text: fmt.Sprintf("this host's configuration has no [plans.%.100s]", plan)}}}
	}
	w := &withinPlan{plan: p.Handler, handler: p.Handler}
	w.handler.Job = job
	w.handler.given, w.handler.written = nil, nil
	w.handler.Redact = nil
	w.handler.HTTP = nil // a handler reaches only the servers that it names
	file := &reader{file: job + ".toml", noEnv: true}
	if root, ok := file.decode(sidecar); ok {
		root.Table(w.fields())
	}
	if err := file.result(); err != nil {
		return r, nil, err
	}
	w.handler.Redact = allRedacted(c.Limits.Default.Redact, p.Handler.Redact, w.handler.Redact)
	w.handler.HidePayload = w.handler.HidePayload || p.Handler.HidePayload
	r = Resolved{Handler: w.handler, Warnings: file.warnings}
	if _, configured := c.Handlers[job]; configured {
		r.Warnings = append(r.Warnings, Issue{Key: "handlers." + job, Text: "is ignored, because the handler belongs to plan " + plan})
	}
	sortIssues(w.excess)
	return r, w.excess, nil
}

// withinPlan reads a sidecar into a copy of a plan. It never changes what the copy shares with the plan.
type withinPlan struct {
	plan, handler Handler
	excess        []Issue
}

// freeInPlan are the keys that a sidecar within a plan may set to any value.
var freeInPlan = []string{"config", "function", secretsAtStart, randomAtStart, preparePackages, hidePayload, redact}

// fields lists the keys that such a sidecar may have. All others are refused, including the ones that handlers get later.
func (w *withinPlan) fields() Fields {
	h := &w.handler
	usual := handlerFields(h)
	known := Fields{
		"rate":      w.rate,
		"limits":    w.limits,
		"retry":     w.retry,
		"kv":        w.keyValue,
		"send":      w.send,
		"http":      w.http,
		"instances": OneOf(&h.Instances, "fresh", "reuse"),
		"secrets": func(n Node) {
			n.Fail("cannot be set in a sidecar; give the values to the deploy, as in: guesthand deploy --secret NAME")
		},
	}
	for _, key := range freeInPlan {
		known[key] = usual[key]
	}
	for _, key := range planCeilings {
		known[key] = w.number(key, usual[key])
	}
	for key := range usual {
		if known[key] == nil {
			known[key] = w.refuse
		}
	}
	return known
}

func (w *withinPlan) refuse(n Node) {
	n.Fail("cannot be set by a handler of plan %s; remove it", w.plan.Plan)
}

// only reads a table of which a handler may set the known keys.
func (w *withinPlan) only(n Node, known Fields) {
	for _, child := range n.children() {
		if set := known[child.Name()]; set != nil {
			set(child)
		} else {
			child.Fail("cannot be set by a handler of plan %s; %s has only %s", w.plan.Plan, n.Name(),
				strings.Join(slices.Sorted(maps.Keys(known)), " and "))
		}
	}
}

func (w *withinPlan) exceed(n Node, asked, maximum string) {
	w.excess = append(w.excess, n.issue("%s is more than plan %s allows, which is %s", asked, w.plan.Plan, maximum))
}

// lacks reports a key that the plan does not grant.
func (w *withinPlan) lacks(n Node) {
	w.excess = append(w.excess, n.issue("is not allowed by plan %s", w.plan.Plan))
}

// number reads one of planCeilings.
func (w *withinPlan) number(key string, set Setter) Setter {
	return func(n Node) {
		set(n)
		field, ceiling := w.handler.field(key), w.plan.field(key)
		if asked, maximum := magnitude(field), magnitude(ceiling); maximum == 0 || (asked != 0 && asked <= maximum) {
			return
		}
		text := fmt.Sprint(ceiling)
		if d, ok := ceiling.Interface().(time.Duration); ok {
			text = FormatDuration(d)
		} else if slices.Contains([]string{"memory", "payload", "result", "error", "log", "send_bytes"}, key) {
			text = FormatSize(magnitude(ceiling))
		}
		w.exceed(n, n.quote(), text)
		field.Set(ceiling)
	}
}

func magnitude(v reflect.Value) uint64 {
	if v.CanUint() {
		return v.Uint()
	}
	return uint64(v.Int())
}

func (w *withinPlan) rate(n Node) {
	asked, maximum := w.plan.Rate, w.plan.Rate
	Optional(&asked, Parsed(&asked, "10/s", ParseRate))(n)
	if maximum.N > 0 && (asked.N == 0 || perSecond(asked.N, asked.Per) > perSecond(maximum.N, maximum.Per)) {
		w.exceed(n, n.quote(), maximum.String())
		return
	}
	w.handler.Rate = asked
}

func perSecond[T int | time.Duration](n T, per time.Duration) float64 {
	return float64(n) / per.Seconds()
}

// limits adds the handler's limits to the plan's, which stay in force.
func (w *withinPlan) limits(n Node) {
	var own []limit.Limit
	before := len(n.issues)
	if sharedLimits(&own)(n); len(n.issues) > before {
		return
	}
	all := slices.Clone(w.plan.Limits)
	for _, l := range own {
		tighter := slices.IndexFunc(w.plan.Limits, func(maximum limit.Limit) bool { return l.Key == "" && isLooser(l, maximum) })
		same := slices.IndexFunc(all, func(other limit.Limit) bool { return other.Name() == l.Name() })
		switch {
		case tighter >= 0:
			w.exceed(n, limitText(l), limitText(w.plan.Limits[tighter]))
		case slices.Contains(all, l):
		case same >= 0 && l.CPU == 0: // a budget begins again with each new amount, so the plan's must stay beside it
			all[same] = l
		case len(all) == maxLimits:
			w.exceed(n, "this list", fmt.Sprintf("%d limits together with the plan's own", maxLimits))
		default:
			all = append(all, l)
		}
	}
	w.handler.Limits = all
}

// isLooser reports whether two limits are of one kind, and l allows more. A budget for a shorter period may be spent faster.
func isLooser(l, maximum limit.Limit) bool {
	switch {
	case l.Running > 0 && maximum.Running > 0:
		return l.Running > maximum.Running
	case l.Starts > 0 && maximum.Starts > 0:
		return perSecond(l.Starts, l.Per) > perSecond(maximum.Starts, maximum.Per)
	case l.CPU > 0 && maximum.CPU > 0:
		return l.CPU > maximum.CPU && perSecond(l.CPU, l.Per) > perSecond(maximum.CPU, maximum.Per)
	}
	return false
}

func limitText(l limit.Limit) string {
	switch {
	case l.Running > 0:
		return fmt.Sprintf("running = %d", l.Running)
	case l.Starts > 0:
		return fmt.Sprintf("rate = %q", Rate{l.Starts, l.Per})
	}
	return fmt.Sprintf(`cpu = "%s/%s"`, FormatDuration(l.CPU), FormatDuration(l.Per))
}

// retry lets a handler have fewer attempts than the plan's policy.
func (w *withinPlan) retry(n Node) {
	if w.plan.Retry == nil {
		w.lacks(n)
		return
	}
	p := *w.plan.Retry
	w.only(n, Fields{"max_attempts": Integer(&p.MaxAttempts, 1, maxCount)})
	if maximum := w.plan.Retry.MaxAttempts; maximum > 0 && p.MaxAttempts > maximum {
		w.exceed(n.Key("max_attempts"), fmt.Sprint(p.MaxAttempts), fmt.Sprint(maximum))
		return
	}
	w.handler.Retry = &p
}

func (w *withinPlan) keyValue(n Node) {
	maximum := w.plan.KV
	if maximum == nil {
		w.lacks(n)
		return
	}
	k := *maximum
	w.only(n, Fields{"max_keys": Integer(&k.MaxKeys, 1, maxCount), "max_bytes": Size(&k.MaxBytes, 1, 1<<40)})
	if k.MaxKeys > maximum.MaxKeys {
		w.exceed(n.Key("max_keys"), fmt.Sprint(k.MaxKeys), fmt.Sprint(maximum.MaxKeys))
	}
	if k.MaxBytes > maximum.MaxBytes {
		w.exceed(n.Key("max_bytes"), FormatSize(uint64(k.MaxBytes)), FormatSize(uint64(maximum.MaxBytes)))
	}
	w.handler.KV = &KV{MaxKeys: min(k.MaxKeys, maximum.MaxKeys), MaxBytes: min(k.MaxBytes, maximum.MaxBytes)}
}

// send takes the plan's entries, and single jobs of its whole queues. Package followup checks whose job that is.
func (w *withinPlan) send(n Node) {
	var places []string
	List(&places, "default", Must(validPlace, "is neither QUEUE nor QUEUE/JOB"))(n)
	w.handler.Send = nil
	for _, place := range places {
		queue, _, _ := strings.Cut(place, "/")
		if slices.Contains(w.plan.Send, place) || slices.Contains(w.plan.Send, queue) {
			w.handler.Send = append(w.handler.Send, place)
		} else {
			w.exceed(n, fmt.Sprintf("%.100q", place), cmp.Or(strings.Join(w.plan.Send, ", "), "an empty list"))
		}
	}
}

// http gives a handler the plan's table, with only the servers that the handler names.
func (w *withinPlan) http(n Node) {
	var asked []egress.Target
	w.only(n, Fields{"allow": List(&asked, "api.example.com", egress.ParseTarget)})
	if len(asked) > maxPlanServers {
		n.Key("allow").Fail("has %d servers, and a handler of a plan can have %d", len(asked), maxPlanServers)
		return
	}
	if w.plan.HTTP == nil {
		w.lacks(n)
		return
	}
	h := *w.plan.HTTP
	h.Allow = nil
	for _, t := range asked {
		if problem := w.plan.HTTP.excludes(t); problem != "" {
			w.excess = append(w.excess, n.Key("allow").issue("%q is not allowed by plan %s: %s", t, w.plan.Plan, problem))
		} else {
			h.Allow = append(h.Allow, t)
		}
	}
	if len(h.Allow) > 0 {
		w.handler.HTTP = &h
	}
}

// excludes returns why a plan's table does not cover all servers of an entry, or "". The addresses of other names are checked
// for each connection.
func (h *HTTP) excludes(t egress.Target) string {
	_, wild := t.Wildcard()
	covers := func(maximum egress.Target) bool {
		_, wide := maximum.Wildcard()
		return maximum == t || (maximum.Allows(t) && (wide || !wild))
	}
	if !slices.ContainsFunc(h.Allow, covers) {
		return fmt.Sprintf("the plan has %v", h.Allow)
	}
	if addr, literal := t.Addr(); literal && (egress.Networks{Private: h.Private}).Refuses(addr) != "" {
		return "that address is not public"
	}
	if len(h.Private) == 0 && strings.HasSuffix("."+t.URL().Hostname(), ".localhost") {
		return "that name means the host itself"
	}
	return ""
}
