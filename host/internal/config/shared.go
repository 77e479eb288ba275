package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// maxLimits is the most limits of a handler. Each can cost a request to the broker for a message.
const maxLimits = 8

// sharedLimits reads limits = [{ running = 5, key = "header:Tenant" }, { rate = "100/m" }, { cpu = "10m/h" }].
func sharedLimits(p *[]limit.Limit) Setter {
	return func(n Node) {
		if n.shape != nil {
			n.accepts(shape{Type: "array", Items: n.shapeOf(func(entry Node) { readLimit(entry) })})
			return
		}
		entries, ok := n.tables()
		switch {
		case !ok:
			n.Fail(`%s is not a list of limits; write one such as [{ running = 5, key = "header:Tenant" }]`, n.quote())
			return
		case len(entries) > maxLimits:
			n.Fail("has %d limits, and a handler can have %d", len(entries), maxLimits)
			return
		}
		all := []limit.Limit{}
		for _, entry := range entries {
			l, ok := readLimit(entry)
			if ok && slices.ContainsFunc(all, func(o limit.Limit) bool { return o.Name() == l.Name() }) {
				n.Fail("has two limits of the same kind and key; remove one of them")
			}
			all = append(all, l)
		}
		*p = all
		warnOfIdleRates(n, all)
	}
}

// warnOfIdleRates names a rate that is never reached. Its author expects the slower one to allow bursts.
func warnOfIdleRates(n Node, all []limit.Limit) {
	for _, fast := range all {
		for _, slow := range all {
			if fast.Starts > 0 && slow.Starts > 0 && fast.Key == slow.Key && fast.Every() < slow.Every() {
				n.Warn("%s has no effect, because %s spreads its starts evenly, one every %s", Rate{fast.Starts, fast.Per},
					Rate{slow.Starts, slow.Per}, slow.Every().Round(time.Millisecond))
			}
		}
	}
}

func readLimit(n Node) (l limit.Limit, ok bool) {
	before := len(n.issues)
	var rate Rate
	var allowed budget
	given := n.Table(Fields{
		"running": Integer(&l.Running, 1, 1_000_000),
		"rate":    Parsed(&rate, "100/m", ParseRate),
		"cpu":     Parsed(&allowed, "10m/h", parseBudget),
		"key":     Parsed(&l.Key, "header:Tenant", limit.ParseKey),
	})
	l.Starts = rate.N
	l.CPU = allowed.cpu
	l.Per = cmp.Or(rate.Per, allowed.per)
	delete(given, "key")
	if len(n.issues) == before && len(given) != 1 {
		n.Fail(`a limit needs exactly one of running = 5, rate = "100/m" and cpu = "10m/h"; for several, write several limits`)
	}
	return l, len(n.issues) == before
}

// tables returns a node for each table of a list, and false if the value is something else.
func (n Node) tables() (list []Node, ok bool) {
	add := func(v any) {
		entry := n
		entry.Value = v
		list = append(list, entry)
	}
	switch values := n.Value.(type) {
	case []map[string]any:
		for _, v := range values {
			add(v)
		}
	case []any:
		for _, v := range values {
			if _, table := v.(map[string]any); !table {
				return nil, false
			}
			add(v)
		}
	default:
		return nil, false
	}
	return list, true
}

// checkLimits warns of limits that hosts cannot keep together.
func (c *Config) checkLimits(root Node) {
	if c.Store.Broker != "" {
		return
	}
	for job, h := range c.Handlers {
		if len(h.Limits) == 0 {
			continue
		}
		n, brokers := root.Key("handlers", job, "limits"), map[string]bool{}
		for _, q := range c.Queues {
			if q.mayRun(job) {
				brokers[q.Broker] = true
			}
		}
		names := slices.Sorted(maps.Keys(brokers))
		for _, name := range names {
			if b, ok := c.Brokers[name]; ok && b.Driver != "" && b.NeedsStore() {
				n.Warn("each host keeps these limits for itself, because broker %s (%s) cannot store what hosts share; "+
					"name one that can under [store]", name, b.Driver)
			}
		}
		if len(names) > 1 {
			n.Warn("the limits count the messages of each broker separately (%s); to count them together, name one of the "+
				"brokers under [store]", strings.Join(names, ", "))
		}
	}
}

// Merge is a handler's key unique or debounce: which of its messages need only one run together.
type Merge struct {
	Key  limit.Key     // "": those with the same payload
	Wait time.Duration // debounce: the time without a newer message before the run
	Max  time.Duration // debounce: how long newer messages may delay a run; 0: any time
}

// unique reads unique = true, unique = "json:/id" or unique = { key = "json:/id" }.
func unique(p **Merge) Setter {
	return func(n Node) {
		n.accepts(booleanShape, stringShape)
		m := &Merge{}
		key := Parsed(&m.Key, "json:/id", limit.ParseKey)
		switch v := n.Value.(type) {
		case bool:
			if !v {
				m = nil
			}
		case string:
			key(n)
		default:
			n.Table(Fields{"key": key})
		}
		*p = m
	}
}

// maxDebounce is the longest wait. Brokers delete messages that are some days old.
const maxDebounce = day

// debounce reads debounce = { key = "json:/id", wait = "30s", max = "10m" }.
func debounce(p **Merge) Setter {
	return func(n Node) {
		const example = `write debounce = { key = "json:/id", wait = "30s" }, for example`
		if _, table := n.Value.(map[string]any); !table {
			n.Fail("%s is not a table; %s", n.quote(), example)
			return
		}
		m := &Merge{}
		given := n.Table(Fields{"key": Parsed(&m.Key, "json:/id", limit.ParseKey), "wait": Duration(&m.Wait), "max": Duration(&m.Max)})
		switch {
		case !given["wait"]:
			n.Fail("needs wait; %s", example)
		case m.Wait > maxDebounce:
			n.Key("wait").Fail("can be at most %s", FormatDuration(maxDebounce))
		case m.Max > 0 && m.Max < m.Wait:
			n.Key("max").Fail("is shorter than wait; make it longer, or remove it")
		}
		*p = m
	}
}

// checkMerges refuses unique and debounce together, and where hosts cannot agree on them.
func (c *Config) checkMerges(root Node) {
	for job, h := range c.Handlers {
		key := "unique"
		switch {
		case h.Unique == nil && h.Debounce == nil:
			continue
		case h.Unique == nil:
			key = "debounce"
		case h.Debounce != nil:
			root.Key("handlers", job, key).Fail("cannot be combined with debounce, which merges messages too; remove one of them")
		}
		for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
			q, b := c.Queues[name], c.Brokers[c.BucketBroker(name)]
			if q.mayRun(job) && b.Driver != "" && b.NeedsStore() {
				root.Key("handlers", job, key).Fail("%s", lacksValues(name, b))
				break
			}
		}
	}
}

// checkFair refuses fair queues on brokers that cannot set messages aside.
func (c *Config) checkFair(root Node) {
	var able []string
	for _, kind := range root.kinds {
		if kind.Fair {
			able = append(able, kind.Name)
		}
	}
	slices.Sort(able)
	for name, q := range c.Queues {
		b := c.Brokers[q.Broker]
		if q.Fair != "" && b.Kind != nil && !b.Kind.Fair {
			root.Key("queues", name, "fair").Fail("broker %s (%s) cannot serve customers in turn; remove fair and give large "+
				"customers a queue of their own, or use one of these drivers: %s", b.Name, b.Driver, strings.Join(able, ", "))
		}
	}
}

// parseCustomer reads a key like that of a limit, or its earlier forms header.NAME and payload.FIELD.
func parseCustomer(text string) (limit.Key, error) {
	if name, ok := strings.CutPrefix(text, "header."); ok {
		text = "header:" + name
	} else if path, ok := strings.CutPrefix(text, "payload."); ok {
		text = "json:/" + strings.NewReplacer("~", "~0", "/", "~1", ".", "/").Replace(path)
	}
	return limit.ParseKey(text)
}

// formatRetry returns the policy of a queue that has a format and no retry. Its tasks bring their own limits, which the
// usual single attempt would overrule.
func formatRetry() *policy.Policy {
	p := policy.Default()
	p.MaxAttempts = 25
	return &p
}

// checkFormats refuses a format that the queue's driver cannot read.
func (c *Config) checkFormats(root Node) {
	var known []string
	for _, kind := range root.kinds {
		for _, format := range kind.Formats {
			known = append(known, fmt.Sprintf("%q on %s", format, kind.Name))
		}
	}
	slices.Sort(known)
	for name, q := range c.Queues {
		b := c.Brokers[q.Broker]
		if q.Results != "" {
			c.checkResults(root.Key("queues", name, "results"), q.Results)
		}
		if q.Format == "" || b.Kind == nil {
			continue
		}
		n := root.Key("queues", name, "format")
		if !slices.Contains(b.Kind.Formats, q.Format) {
			n.Fail("broker %s (%s) cannot read %q; there is %s", b.Name, b.Driver, q.Format, strings.Join(known, ", "))
		} else if q.Handler == "" && len(q.Jobs) == 0 {
			n.Warn(`each task needs a module with its own name; add handler = "JOB" if one module has all tasks`)
		}
	}
}

// checkResults refuses a broker that cannot be Celery's result backend.
func (c *Config) checkResults(n Node, broker string) {
	if b, ok := c.Brokers[broker]; !ok {
		n.Fail("there is no broker %q; add one with the URL in Celery's result_backend", broker)
	} else if b.Kind != nil && !b.Kind.Results {
		n.Fail("broker %s (%s) cannot store results; name the Redis server in Celery's result_backend", b.Name, b.Driver)
	}
}
