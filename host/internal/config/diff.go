package config

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// setting is one comparable value of a configuration.
type setting struct {
	value any
	live  bool // can change while queues are open
}

// Diff returns the keys that differ between two configurations. applies can change while the host runs,
// needsRestart cannot.
func Diff(old, new *Config) (applies, needsRestart []string) {
	a, b := old.settings(), new.settings()
	both := maps.Clone(a)
	maps.Copy(both, b)
	for _, r := range new.Resources {
		both[toml.Key{r.Table, r.Name}.String()] = setting{live: slices.ContainsFunc(old.Resources, r.sameButLogin)}
	}
	for key, r := range new.logins {
		both[key] = setting{live: r.sameButLogin(old.logins[key]) && reflect.DeepEqual(old.own[key], new.own[key])}
	}
	for name, broker := range old.Brokers {
		if broker.sameButLogin(new.Brokers[name]) {
			for _, key := range loginKeys(broker.Kind.Settings) {
				both[toml.Key{"brokers", name, key.Name}.String()] = setting{live: true}
			}
		}
	}
	both["admin.token"] = setting{live: old.Admin.tokensReload(new.Admin)}
	both["admin.tokens"] = both["admin.token"]
	for _, key := range slices.Sorted(maps.Keys(both)) {
		if reflect.DeepEqual(a[key].value, b[key].value) {
			continue
		}
		if partOfNew(a, b, key) {
			continue
		}
		if both[key].live {
			applies = append(applies, key)
		} else {
			needsRestart = append(needsRestart, key)
		}
	}
	return applies, needsRestart
}

// partOfNew reports whether a key belongs to a queue, broker or plan that only one configuration has. Diff then returns
// only that section, not each of its keys.
func partOfNew(a, b map[string]setting, key string) bool {
	parts := strings.SplitN(key, ".", 3) // these sections' names have no dots
	if len(parts) < 3 || !slices.Contains([]string{"queues", "brokers", "plans"}, parts[0]) {
		return false
	}
	section := parts[0] + "." + parts[1]
	_, inA := a[section]
	_, inB := b[section]
	return inA != inB
}

func (c *Config) settings() map[string]setting {
	s := map[string]setting{}
	fixed := func(value any, key ...string) { s[toml.Key(key).String()] = setting{value, false} }
	live := func(value any, key ...string) { s[toml.Key(key).String()] = setting{value, true} }

	fixed(c.Plugins, "plugins")
	fixed(c.Data, "data")
	live(c.Drain, "drain")
	fixed(c.Memory, "memory")
	if c.Loaded != 0 { // hosts that do not know the key have the same hash without it
		live(c.Loaded, "loaded")
	}
	live(c.TrustSidecars, "trust_sidecars")
	live(c.Events, "events")
	live(c.OnDead, "on_dead")
	live(c.Customer, "customer")
	live(c.Limits.Memory, "limits", "max_memory")
	live(c.Limits.Timeout, "limits", "max_timeout")
	live(c.Limits.CPU, "limits", "max_cpu")
	live(c.Limits.Concurrency, "limits", "max_concurrency")
	live(c.Limits.Attempts, "limits", "max_attempts")
	live(c.Limits.Stalls, "limits", "max_stalls")
	for name, section := range map[string]any{
		"admin": c.Admin, "ledger": c.Ledger, "log": c.Log, "results": c.Results, "store": c.Store, "trace": c.Trace,
	} {
		v := reflect.ValueOf(section)
		for i := range v.NumField() { // named like the keys
			fixed(v.Field(i).Interface(), name, strings.ToLower(v.Type().Field(i).Name))
		}
	}
	for key, values := range c.own {
		fixed([]any{values, c.logins[key].Settings}, key)
	}
	for key, values := range c.live {
		live(values, key)
	}
	delete(s, "admin.webhooklisten")
	fixed(c.Admin.WebhookListen, "admin", "webhook_listen")
	delete(s, "store.oldkeys")
	if c.Store.OldKeys[0] != "" { // hosts that do not know the setting have the same hash without it
		fixed(c.Store.OldKeys, "store", "old_keys")
	}
	delete(s, "store.handlersmax")
	fixed(c.Store.HandlersMax, "store", "handlers_max")
	live(c.Ledger.Payloads, "ledger", "payloads")
	live(c.Log.Level, "log", "level")
	for name, b := range c.Brokers {
		fixed(true, "brokers", name)
		fixed(b.Driver, "brokers", name, "driver")
		for key, value := range b.Settings {
			fixed(value, "brokers", name, key)
		}
	}
	for _, r := range c.Resources {
		fixed(r.Settings, r.Table, r.Name)
	}
	for name, q := range c.Queues {
		fixed(true, "queues", name)
		fixed(q.Broker, "queues", name, "broker")
		fixed(q.Concurrency, "queues", name, "concurrency")
		fixed(q.Lease, "queues", name, "lease")
		fixed(q.Handler, "queues", name, "handler")
		fixed(q.Fair, "queues", name, "fair")
		live(q.Jobs, "queues", name, "jobs")
		live(q.UnknownJob, "queues", name, "unknown_job")
		live(q.Retry, "queues", name, "retry")
		fixed([]any{q.DeadKeep, q.DeadMax}, "queues", name, "dead")
		fixed(q.Create, "queues", name, "create")
		if q.Format != "" { // hosts that do not know the key have the same hash for a queue without it
			fixed(q.Format, "queues", name, "format")
		}
		if q.JobFrom != "" {
			fixed(q.JobFrom, "queues", name, "job_from")
		}
		if len(q.Serves) > 0 {
			live(q.Serves, "queues", name, "serves")
		}
		if q.Results != "" {
			fixed(q.Results, "queues", name, "results")
		}
		if len(q.Names) > 0 {
			fixed(q.Names, "queues", name, c.Brokers[q.Broker].Driver)
		}
	}
	for name, sched := range c.Schedules {
		live([]any{sched.Times.String(), sched.Queue, sched.Job, string(sched.Payload), sched.Missed}, "schedules", name)
	}
	for key := range handlerFields(&c.Limits.Default) {
		unset := slices.Contains(laterKeys, key) && c.Limits.Default.field(key).IsZero() // for the same hash as on hosts without the key
		if hasDefault(key) && !unset {
			live(c.Limits.Default.field(key).Interface(), "limits", key)
		}
	}
	live(c.Limits.instances(), "limits", "instances") // "auto" differs from "fresh"
	for name, p := range c.Plans {
		live(true, "plans", name)
		live(p.MaxHandlers, "plans", name, "max_handlers")
		// Older hosts must have the same hash for a plan without these keys.
		if p.MaxModule > 0 {
			live(p.MaxModule, "plans", name, "max_module")
		}
		if p.OtherCustomers {
			live(true, "plans", name, "other_customers")
		}
		if p.Customer.Dead > 0 {
			live(p.Customer.Dead, "plans", name, "customer", "dead")
		}
		if len(p.Customer.Limits) > 0 {
			live(p.Customer.Limits, "plans", name, "customer", "limits")
		}
		if p.Customer.Waiting > 0 {
			live(p.Customer.Waiting, "plans", name, "customer", "waiting")
		}
		if p.Customer.Schedules != nil {
			live(*p.Customer.Schedules, "plans", name, "customer", "schedules")
		}
		if p.Customer.ScheduleInterval > 0 {
			live(p.Customer.ScheduleInterval, "plans", name, "customer", "schedule_interval")
		}
		if p.Customer.History != nil {
			live(*p.Customer.History, "plans", name, "customer", "history")
		}
		for key := range p.Handler.given {
			live(p.Handler.field(key).Interface(), "plans", name, key)
		}
	}
	for job, h := range c.Handlers {
		for key := range h.given {
			live(h.field(key).Interface(), "handlers", job, key)
		}
	}
	return s
}
