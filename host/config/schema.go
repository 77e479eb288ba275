package config

import (
	"math"
	"path/filepath"
	"time"

	"github.com/guesthand/guesthand/abi"
	kinds "github.com/guesthand/guesthand/host/internal/instance/builtin"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/policy"
	"github.com/guesthand/guesthand/host/schedule"
)

// Defaults of limits.max_memory and limits.max_timeout.
const (
	defaultMaxMemory  = 256 << 20
	defaultMaxTimeout = 10 * time.Minute
)

// Defaults returns the configuration without a file: no brokers, no queues, and the default of every other key.
// Relative paths start in the working directory.
func Defaults() *Config {
	c := defaults("")
	c.complete(keys{}, keys{})
	return c
}

// defaults returns the defaults that do not depend on other keys. complete sets the others.
func defaults(file string) *Config {
	dir := filepath.Dir(file)
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	return &Config{
		File: file, Dir: dir, Plugins: within(dir, "plugins"), Data: within(dir, "data"), Drain: 25 * time.Second,
		Brokers: map[string]Broker{}, Queues: map[string]Queue{}, Handlers: map[string]Handler{},
		Schedules: map[string]schedule.Schedule{},
		Limits:    Limits{Default: defaultHandler(), AutoInstances: true, Attempts: 100, Stalls: policy.Default().MaxStalls},
		Admin:     Admin{Listen: "127.0.0.1:7070"},
		Ledger:    Ledger{Driver: "sqlite", Keep: 7 * day, Max: 1 << 30, Logs: 4 << 10},
		Results:   Results{Keep: day, Max: 256 << 20},
		Log:       Log{Level: "info"},
		Trace:     Trace{Sample: 1},
	}
}

// complete sets the defaults that depend on other keys.
func (c *Config) complete(ledger, limits keys) {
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
func (c *Config) read(root node) {
	var ledger, limits keys
	root.table(c.withResources(fields{
		"plugins":        path(&c.Plugins, "plugins"),
		"data":           path(&c.Data, "data"),
		"drain":          duration(&c.Drain),
		"memory":         size(&c.Memory, 64<<20, 1<<50),
		"loaded":         integer(&c.Loaded, 1, 1_000_000),
		"trust_sidecars": boolean(&c.TrustSidecars),
		"brokers":        named(c.Brokers, readBroker),
		"queues":         named(c.Queues, readQueue),
		"handlers":       named(c.Handlers, readHandler),
		"plans":          func(n node) { readPlans(n, c) },
		"schedules":      named(c.Schedules, readSchedule),
		"limits":         func(n node) { limits = n.table(limitFields(&c.Limits)) },
		"admin":          func(n node) { readAdmin(n, &c.Admin) },
		"ledger":         func(n node) { ledger = readLedger(n, &c.Ledger) },
		"results":        func(n node) { readResults(n, &c.Results) },
		"log":            func(n node) { readLog(n, &c.Log) },
		"on_dead":        text(&c.OnDead, "bury"),
		"events":         text(&c.Events, "ops"),
		"customer":       parsed(&c.Customer, "header:Tenant", parseCustomer),
		"store":          func(n node) { readStore(n, &c.Store) },
		"trace":          func(n node) { readTrace(n, &c.Trace) },
	}))
	if root.shape != nil { // a probe has no values to check
		return
	}
	c.complete(ledger, limits)
	c.check(root)
	c.completePlans()
}

// named reads a table whose keys are names, such as [queues.NAME].
func named[T any](into map[string]T, read func(node) T) setter {
	return func(n node) {
		for _, child := range n.children() {
			into[child.name()] = read(child)
		}
	}
}

func readStore(n node, s *Store) {
	given := n.table(fields{
		"broker": text(&s.Broker, "local"),
		"key": func(n node) {
			if keyOfHosts((*string)(&s.Key))(n); s.Key != "" && len(s.Key) < minStoreKey {
				n.fail("is too short to be safe; use at least %d random characters", minStoreKey)
			}
		},
		"handlers":     boolean(&s.Handlers),
		"handlers_max": size(&s.HandlersMax, 1<<20, 1<<40),
	})
	if given["handlers_max"] && !s.Handlers {
		n.key("handlers_max").warn("has no effect without handlers = true")
	}
	if s.Handlers && !given["key"] {
		n.key("handlers").fail(`needs a key, or everyone with access to the broker could run code on the hosts; ` +
			`write a random text into a file, and add key = "file:PATH" under [store] on all hosts`)
	}
	if !given["broker"] && !given["key"] && !s.Handlers {
		n.fail(`has no broker; add broker = "NAME" of a [brokers.NAME]`)
	}
}

func readQueue(n node) Queue {
	q := Queue{Name: n.name(), Concurrency: 16, Lease: 30 * time.Second, Create: true, DeadKeep: 30 * day,
		DeadMax: 100000, UnknownJob: UnknownJob{Wait: 30 * time.Second, Tries: 10}}
	switch {
	case q.Name == "dead":
		n.fail("this name is reserved for dead letters; rename the queue")
	case !validQueue(q.Name):
		n.fail("is not a queue name; %s", queueNameRule)
	}
	known := fields{
		"broker":      text(&q.Broker, "local"),
		"concurrency": integer(&q.Concurrency, 1, maxConcurrency),
		"lease":       durationFrom(&q.Lease, time.Second),
		"handler":     jobText(&q.Handler),
		"jobs":        texts(&q.Jobs, jobText),
		"serves":      filled(list(&q.Serves, "resize", must(ValidJob, "is not a job name; "+jobNameRule))),
		"fair":        parsed(&q.Fair, "header:Tenant", limit.ParseKey),
		"format":      text(&q.Format, "celery"),
		"results":     text(&q.Results, "cache"),
		"unknown_job": func(n node) {
			n.table(fields{"wait": duration(&q.UnknownJob.Wait), "tries": integer(&q.UnknownJob.Tries, 0, maxCount)})
		},
		"retry": retry(&q.Retry),
		"dead": func(n node) {
			n.table(fields{"keep": optional(&q.DeadKeep, duration(&q.DeadKeep)), "max": integer(&q.DeadMax, 0, maxCount)})
		},
		"create": boolean(&q.Create),
	}
	for _, kind := range n.kinds {
		known[kind.Name] = brokerNames(&q.Names, kind.Names)
	}
	given := n.table(known)
	if !given["broker"] {
		n.fail(`has no broker; add broker = "NAME" of a [brokers.NAME]`)
	}
	if given["handler"] && given["jobs"] {
		n.key("jobs").warn("has no effect, because handler takes every message")
	}
	checkServes(n, &q)
	if q.Format != "" && q.Retry == nil {
		q.Retry = formatRetry()
	}
	return q
}

func readHandler(n node) Handler {
	h := Handler{Job: n.name()}
	if !ValidJob(h.Job) {
		n.fail("is not a job name; %s", jobNameRule)
	}
	h.given = n.table(handlerFields(&h))
	shared := kinds.Named(h.Instances).SharesMemory
	if h.Record != nil && shared {
		n.key("record").fail(`does not work with instances = %q, because a run then depends on earlier ones; remove one of them`, h.Instances)
	}
	if h.Durable != nil && shared {
		n.key("durable").fail(`does not work with instances = %q, because a run then depends on earlier ones; remove one of them`, h.Instances)
	}
	return h
}

func limitFields(l *Limits) fields {
	known := fields{
		"max_memory":      size(&l.Memory, page, maxMemory),
		"max_timeout":     duration(&l.Timeout),
		"max_cpu":         processorTime(&l.CPU),
		"max_concurrency": integer(&l.Concurrency, 0, maxConcurrency),
		"max_attempts":    integer(&l.Attempts, 1, maxCount),
		"max_stalls":      integer(&l.Stalls, 0, maxCount),
	}
	for key, set := range handlerFields(&l.Default) {
		if hasDefault(key) {
			known[key] = set
		}
	}
	known["instances"] = defaultInstances(l)
	return known
}

func readAdmin(n node, a *Admin) {
	given := n.table(fields{
		"listen": address(&a.Listen),
		"token":  secret((*string)(&a.Token)),
		"tokens": func(n node) { readTokens(n, a) },
		"hosts":  hostNames(&a.Hosts),
		"deploy": boolean(&a.Deploy),
		"cert":   path(&a.Cert, "tls/cert.pem"),
		"key":    path(&a.Key, "tls/key.pem"),
	})
	if given["cert"] != given["key"] {
		n.fail("cert and key are needed together; add the other one")
	}
	if a.Deploy && !given["token"] {
		n.key("deploy").fail("needs a token, because handlers run with the permissions of the configuration")
	}
	if len(a.Hosts) > 0 && !given["token"] && len(a.Tokens) == 0 {
		n.key("hosts").warn("has no effect on access: without a token, every client of the proxy can use the whole API; " +
			"let the proxy forward only POST /v1/queues/, or set a token and let the proxy add it")
	}
}

func readLedger(n node, l *Ledger) keys {
	return n.table(fields{
		"driver": oneOf(&l.Driver, "sqlite", none),
		"path":   path(&l.Path, "data/ledger.db"),
		"keep":   optional(&l.Keep, duration(&l.Keep)),
		"max":    optional(&l.Max, size(&l.Max, 1<<20, 1<<50)),
		"logs": func(n node) {
			l.Logs = 0
			if n.v != "off" && n.v != none {
				size(&l.Logs, 1<<10, 64<<10)(n)
			}
		},
		"payloads": optional(&l.Payloads, size(&l.Payloads, 1, 1<<20)),
	})
}

func readResults(n node, r *Results) {
	n.table(fields{
		"keep": func(n node) {
			if r.Keep = 0; n.v != "off" {
				duration(&r.Keep)(n)
			}
		},
		"max": size(&r.Max, 1<<20, 1<<50),
	})
}

func readLog(n node, l *Log) {
	n.table(fields{
		"level": oneOf(&l.Level, "debug", "info", "warn", "error"),
		"format": func(n node) {
			oneOf(&l.Format, "auto", "text", "json")(n)
			if l.Format == "auto" {
				l.Format = ""
			}
		},
	})
}

// maxCount is the largest value of most counts.
const maxCount = 1_000_000_000

// retry reads a retry policy. Missing keys have the values of policy.Default.
func retry(p **policy.Policy) setter {
	return func(n node) {
		r := policy.Default()
		before := len(n.issues)
		given := n.table(fields{
			"max_attempts": integer(&r.MaxAttempts, 0, maxCount),
			"backoff":      oneOf((*string)(&r.Backoff), string(policy.None), string(policy.Fixed), string(policy.Exponential)),
			"delay":        duration(&r.Delay),
			"base":         duration(&r.Base),
			"factor":       number(&r.Factor, 1, math.MaxFloat64, "of at least 1, such as 2.0"),
			"max":          longest(&r.Max, duration(&r.Max)),
			"jitter":       jitter(&r.Jitter),
			"max_delays":   integer(&r.MaxDelays, 0, maxCount),
			"max_stalls":   integer(&r.MaxStalls, 0, maxCount),
			"max_age":      optional(&r.MaxAge, duration(&r.MaxAge)),
			"max_wait":     optional(&r.MaxWait, duration(&r.MaxWait)),
		})
		*p = &r
		if len(n.issues) == before {
			n.checkRetry(r, given)
		}
	}
}

// longest also accepts "none", which it stores as the longest possible delay.
func longest(p *time.Duration, set setter) setter {
	return func(n node) {
		if n.v == none {
			*p = abi.MaxDelay
			return
		}
		set(n)
	}
}

// jitter reads true, false or "full".
func jitter(p *policy.Jitter) setter {
	return func(n node) {
		n.accepts(booleanShape, wordsShape(string(policy.FullJitter)))
		switch n.v {
		case true:
			*p = policy.HalfJitter
		case false:
			*p = policy.NoJitter
		case string(policy.FullJitter):
			*p = policy.FullJitter
		default:
			n.fail(`%s is not a kind of jitter; write true, false or "full"`, n.quote())
		}
	}
}

// checkRetry reports keys of a policy that contradict each other or have no effect.
func (n node) checkRetry(r policy.Policy, given keys) {
	switch r.Backoff {
	case policy.None:
		if r.MaxAttempts == 0 {
			n.key("max_attempts").fail(`0 (no limit) with backoff = "none" would retry for ever without a pause; ` +
				"set a limit or another backoff")
		}
	case policy.Fixed:
		if !given["delay"] {
			n.fail(`backoff = "fixed" needs a delay; add one such as delay = "10s"`)
		}
	case policy.Exponential:
		if r.Max < r.Base {
			n.fail("max (%s) is below base (%s); raise max or lower base", FormatDuration(r.Max), FormatDuration(r.Base))
		}
	}
	uses := map[policy.Backoff][]string{policy.Fixed: {"delay"}, policy.Exponential: {"base", "factor", "max"}}
	if given["jitter"] && r.Jitter != policy.NoJitter && r.Backoff != policy.Exponential {
		n.key("jitter").warn("has no effect with backoff = %q", r.Backoff)
	}
	for backoff, names := range uses {
		for _, name := range names {
			if given[name] && backoff != r.Backoff {
				n.key(name).warn("has no effect with backoff = %q", r.Backoff)
			}
		}
	}
}
