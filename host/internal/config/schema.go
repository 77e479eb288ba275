package config

import (
	"math"
	"path/filepath"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	kinds "github.com/guesthand/guesthand/host/internal/sandbox/instance/builtin"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// Defaults of limits.max_memory and limits.max_timeout.
const (
	defaultMaxMemory  = 256 << 20
	defaultMaxTimeout = 10 * time.Minute
)

// Defaults returns the configuration without a file: no brokers, no queues, and the default of every other key.
// Relative paths start in the working directory.
func Defaults(features ...Settings) *Config {
	c := defaults("", features)
	c.complete(Keys{}, Keys{})
	return c
}

// defaults returns the defaults that do not depend on other keys. complete sets the others.
func defaults(file string, features []Settings) *Config {
	dir := filepath.Dir(file)
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	c := &Config{
		File: file, Dir: dir, Plugins: within(dir, "plugins"), Data: within(dir, "data"), Drain: 25 * time.Second,
		Brokers: map[string]Broker{}, Queues: map[string]Queue{}, Handlers: map[string]Handler{},
		Limits: Limits{Default: defaultHandler(), AutoInstances: true, Attempts: 100, Stalls: policy.Default().MaxStalls},
		Admin:  Admin{Listen: "127.0.0.1:7070"},
		Ledger: Ledger{Driver: "sqlite", Keep: 7 * day, Max: 1 << 30, Logs: 4 << 10},
		Log:    Log{Level: "info"},
		Trace:  Trace{Sample: 1},
	}
	for _, f := range features {
		if f.Defaults != nil {
			f.Defaults(c)
		}
	}
	return c
}

// complete sets the defaults that depend on other keys.
func (c *Config) complete(ledger, limits Keys) {
	if !ledger["path"] {
		c.Ledger.Path = filepath.Join(c.Data, "ledger.db")
	}
	if !limits["max_memory"] {
		c.Limits.Memory = max(defaultMaxMemory, c.Limits.Default.Memory)
	}
	if !limits["max_timeout"] {
		c.Limits.Timeout = max(defaultMaxTimeout, c.Limits.Default.Timeout)
	}
	for _, b := range c.Brokers {
		if dir := b.Dir(); dir != "" {
			b.Settings[b.dirKey()] = within(c.Data, dir) // only a default is still relative
		}
	}
}

// read copies the document into c and checks it.
func (c *Config) read(root Node) {
	var ledger, limits Keys
	known := c.withResources(Fields{
		"plugins":        path(&c.Plugins, "plugins"),
		"data":           path(&c.Data, "data"),
		"drain":          Duration(&c.Drain),
		"memory":         Size(&c.Memory, 64<<20, 1<<50),
		"loaded":         Integer(&c.Loaded, 1, 1_000_000),
		"trust_sidecars": Boolean(&c.TrustSidecars),
		"brokers":        Named(c.Brokers, c.readBroker),
		"queues":         Named(c.Queues, readQueue),
		"handlers":       Named(c.Handlers, readHandler),
		"plans":          func(n Node) { readPlans(n, c) },
		"limits":         func(n Node) { limits, c.Limits.Default.written = n.Table(limitFields(&c.Limits)), tableOf(n.Value) },
		"admin":          func(n Node) { readAdmin(n, &c.Admin) },
		"ledger":         func(n Node) { ledger = readLedger(n, &c.Ledger) },
		"log":            func(n Node) { readLog(n, &c.Log) },
		"on_dead":        Text(&c.OnDead, "bury"),
		"events":         Text(&c.Events, "ops"),
		"customer":       Parsed(&c.Customer, "header:Tenant", parseCustomer),
		"store":          func(n Node) { readStore(n, &c.Store) },
		"trace":          func(n Node) { readTrace(n, &c.Trace) },
	})
	root.Table(c.withFeatures(known, root.features))
	if root.shape != nil { // a probe has no values to check
		return
	}
	c.complete(ledger, limits)
	c.check(root)
	c.completePlans()
}

// Named reads a table whose keys are names, such as [queues.NAME].
func Named[T any](into map[string]T, read func(Node) T) Setter {
	return func(n Node) {
		for _, child := range n.children() {
			into[child.Name()] = read(child)
		}
	}
}

func readStore(n Node, s *Store) {
	given := n.Table(Fields{
		"broker":       Text(&s.Broker, "local"),
		"key":          storeKey(&s.Key),
		"old_keys":     oldKeys(s.OldKeys[:]),
		"handlers":     Boolean(&s.Handlers),
		"handlers_max": Size(&s.HandlersMax, 1<<20, 1<<40),
	})
	if given["old_keys"] && !given["key"] {
		n.Key("old_keys").Fail(`only read, so add the key that writes: key = "file:PATH"`)
	}
	if given["handlers_max"] && !s.Handlers {
		n.Key("handlers_max").Warn("has no effect without handlers = true")
	}
	if s.Handlers && !given["key"] {
		n.Key("handlers").Fail(`needs a key, or everyone with access to the broker could run code on the hosts; ` +
			`write a random text into a file, and add key = "file:PATH" under [store] on all hosts`)
	}
	if !given["broker"] && !given["key"] && !s.Handlers {
		n.Fail(`has no broker; add broker = "NAME" of a [brokers.NAME]`)
	}
}

func readQueue(n Node) Queue {
	q := Queue{Name: n.Name(), Concurrency: 16, Lease: 30 * time.Second, Create: true, DeadKeep: 30 * day,
		DeadMax: 100000, UnknownJob: UnknownJob{Wait: 30 * time.Second, Tries: 10}}
	switch {
	case q.Name == "dead":
		n.Fail("this name is reserved for dead letters; rename the queue")
	case !ValidQueue(q.Name):
		n.Fail("is not a queue name; %s", QueueNameRule)
	}
	known := Fields{
		"broker":      Text(&q.Broker, "local"),
		"concurrency": Integer(&q.Concurrency, 1, maxConcurrency),
		"lease":       DurationFrom(&q.Lease, time.Second),
		"handler":     jobText(&q.Handler),
		"jobs":        texts(&q.Jobs, jobText),
		"job_from":    Parsed(&q.JobFrom, "json:/type", parseCustomer),
		"serves":      filled(List(&q.Serves, "resize", Must(ValidJob, "is not a job name; "+JobNameRule))),
		"fair":        Parsed(&q.Fair, "header:Tenant", limit.ParseKey),
		"format":      Text(&q.Format, "celery"),
		"results":     Text(&q.Results, "cache"),
		"unknown_job": func(n Node) {
			n.Table(Fields{"wait": Duration(&q.UnknownJob.Wait), "tries": Integer(&q.UnknownJob.Tries, 0, maxCount)})
		},
		"retry": retry(&q.Retry),
		"dead": func(n Node) {
			n.Table(Fields{"keep": Optional(&q.DeadKeep, Duration(&q.DeadKeep)), "max": Integer(&q.DeadMax, 0, maxCount)})
		},
		"create": Boolean(&q.Create),
	}
	for _, kind := range n.kinds {
		known[kind.Name] = brokerNames(&q.Names, kind.Names)
	}
	given := n.Table(known)
	if !given["broker"] {
		n.Fail(`has no broker; add broker = "NAME" of a [brokers.NAME]`)
	}
	if given["handler"] && given["jobs"] {
		n.Key("jobs").Warn("has no effect, because handler takes every message")
	}
	if q.JobFrom != "" && q.Format != "" {
		n.Key("job_from").Fail("does not work with format, whose messages name their job; remove one of them")
	}
	checkServes(n, &q)
	if q.Format != "" && q.Retry == nil {
		q.Retry = formatRetry()
	}
	return q
}

func readHandler(n Node) Handler {
	h := Handler{Job: n.Name(), written: tableOf(n.Value)}
	if !ValidJob(h.Job) {
		n.Fail("is not a job name; %s", JobNameRule)
	}
	h.given = n.Table(handlerFields(&h))
	shared := kinds.Named(h.Instances).SharesMemory
	if h.Record != nil && shared {
		n.Key("record").Fail(`does not work with instances = %q, because a run then depends on earlier ones; remove one of them`, h.Instances)
	}
	if h.Durable != nil && shared {
		n.Key("durable").Fail(`does not work with instances = %q, because a run then depends on earlier ones; remove one of them`, h.Instances)
	}
	return h
}

func limitFields(l *Limits) Fields {
	known := Fields{
		"max_memory":      Size(&l.Memory, page, maxMemory),
		"max_timeout":     Duration(&l.Timeout),
		"max_cpu":         processorTime(&l.CPU),
		"max_concurrency": Integer(&l.Concurrency, 0, maxConcurrency),
		"max_attempts":    Integer(&l.Attempts, 1, maxCount),
		"max_stalls":      Integer(&l.Stalls, 0, maxCount),
	}
	for key, set := range handlerFields(&l.Default) {
		if hasDefault(key) {
			known[key] = set
		}
	}
	known["instances"] = defaultInstances(l)
	return known
}

func readAdmin(n Node, a *Admin) {
	given := n.Table(Fields{
		"listen": address(&a.Listen),
		"token":  secret((*string)(&a.Token)),
		"tokens": func(n Node) { readTokens(n, a) },
		"hosts":  hostNames(&a.Hosts),
		"deploy": Boolean(&a.Deploy),
		"cert":   path(&a.Cert, "tls/cert.pem"),
		"key":    path(&a.Key, "tls/key.pem"),

		"webhook_listen": address(&a.WebhookListen),
	})
	if given["cert"] != given["key"] {
		n.Fail("cert and key are needed together; add the other one")
	}
	if a.Deploy && !given["token"] {
		n.Key("deploy").Fail("needs a token, because handlers run with the permissions of the configuration")
	}
	if len(a.Hosts) > 0 && !given["token"] && len(a.Tokens) == 0 {
		n.Key("hosts").Warn("has no effect on access: without a token, every client of the proxy can use the whole API; " +
			"let the proxy forward only POST /v1/queues/, or set a token and let the proxy add it")
	}
}

func readLedger(n Node, l *Ledger) Keys {
	return n.Table(Fields{
		"driver": OneOf(&l.Driver, "sqlite", none),
		"path":   path(&l.Path, "data/ledger.db"),
		"keep":   Optional(&l.Keep, Duration(&l.Keep)),
		"max":    Optional(&l.Max, Size(&l.Max, 1<<20, 1<<50)),
		"logs": func(n Node) {
			l.Logs = 0
			if n.Value != "off" && n.Value != none {
				Size(&l.Logs, 1<<10, 64<<10)(n)
			}
		},
		"payloads": Optional(&l.Payloads, Size(&l.Payloads, 1, 1<<20)),
	})
}

func readLog(n Node, l *Log) {
	n.Table(Fields{
		"level": OneOf(&l.Level, "debug", "info", "warn", "error"),
		"format": func(n Node) {
			OneOf(&l.Format, "auto", "text", "json")(n)
			if l.Format == "auto" {
				l.Format = ""
			}
		},
	})
}

// maxCount is the largest value of most counts.
const maxCount = 1_000_000_000

// retry reads a retry policy. Missing keys have the values of policy.Default.
func retry(p **policy.Policy) Setter {
	return func(n Node) {
		r := policy.Default()
		before := len(n.issues)
		given := n.Table(Fields{
			"max_attempts": Integer(&r.MaxAttempts, 0, maxCount),
			"backoff":      OneOf((*string)(&r.Backoff), string(policy.None), string(policy.Fixed), string(policy.Exponential)),
			"delay":        Duration(&r.Delay),
			"base":         Duration(&r.Base),
			"factor":       Number(&r.Factor, 1, math.MaxFloat64, "of at least 1, such as 2.0"),
			"max":          longest(&r.Max, Duration(&r.Max)),
			"jitter":       jitter(&r.Jitter),
			"max_delays":   Integer(&r.MaxDelays, 0, maxCount),
			"max_stalls":   Integer(&r.MaxStalls, 0, maxCount),
			"max_age":      Optional(&r.MaxAge, Duration(&r.MaxAge)),
			"max_wait":     Optional(&r.MaxWait, Duration(&r.MaxWait)),
		})
		*p = &r
		if len(n.issues) == before {
			n.checkRetry(r, given)
		}
	}
}

// longest also accepts "none", which it stores as the longest possible delay.
func longest(p *time.Duration, set Setter) Setter {
	return func(n Node) {
		if n.Value == none {
			*p = abi.MaxDelay
			return
		}
		set(n)
	}
}

// jitter reads true, false or "full".
func jitter(p *policy.Jitter) Setter {
	return func(n Node) {
		n.accepts(booleanShape, wordsShape(string(policy.FullJitter)))
		switch n.Value {
		case true:
			*p = policy.HalfJitter
		case false:
			*p = policy.NoJitter
		case string(policy.FullJitter):
			*p = policy.FullJitter
		default:
			n.Fail(`%s is not a kind of jitter; write true, false or "full"`, n.quote())
		}
	}
}

// checkRetry reports keys of a policy that contradict each other or have no effect.
func (n Node) checkRetry(r policy.Policy, given Keys) {
	switch r.Backoff {
	case policy.None:
		if r.MaxAttempts == 0 {
			n.Key("max_attempts").Fail(`0 (no limit) with backoff = "none" would retry for ever without a pause; ` +
				"set a limit or another backoff")
		}
	case policy.Fixed:
		if !given["delay"] {
			n.Fail(`backoff = "fixed" needs a delay; add one such as delay = "10s"`)
		}
	case policy.Exponential:
		if r.Max < r.Base {
			n.Fail("max (%s) is below base (%s); raise max or lower base", FormatDuration(r.Max), FormatDuration(r.Base))
		}
	}
	uses := map[policy.Backoff][]string{policy.Fixed: {"delay"}, policy.Exponential: {"base", "factor", "max"}}
	if given["jitter"] && r.Jitter != policy.NoJitter && r.Backoff != policy.Exponential {
		n.Key("jitter").Warn("has no effect with backoff = %q", r.Backoff)
	}
	for backoff, names := range uses {
		for _, name := range names {
			if given[name] && backoff != r.Backoff {
				n.Key(name).Warn("has no effect with backoff = %q", r.Backoff)
			}
		}
	}
}
