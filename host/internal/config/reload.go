package config

import (
	"crypto/sha256"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// Reloaded returns the configuration of a host that runs with old, after it has reloaded c. It also returns the changed keys: those
// that are in force then, and those that need a restart.
func Reloaded(old, c *Config) (now *Config, applied, restart []string) {
	applied, changed := Diff(old, c)
	now = withLive(old, c)
	takeLogins(now, c, changed)
	if slices.Contains(applied, "admin.token") || slices.Contains(applied, "admin.tokens") {
		now.Admin.Token, now.Admin.Tokens = c.Admin.Token, c.Admin.Tokens
	}
	// A password that its file has brought is in force, even if another key of its table is not.
	_, unfollowed := Diff(followed(old), c)
	for _, key := range changed {
		if slices.Contains(unfollowed, key) {
			restart = append(restart, key)
		} else {
			applied = append(applied, key)
		}
	}
	waiting := map[string]bool{"events": now.Events != c.Events, "on_dead": now.OnDead != c.OnDead}
	for name, s := range c.Schedules {
		waiting[toml.Key{"schedules", name}.String()] = now.Schedules[name].Queue != s.Queue
	}
	for key, waits := range waiting {
		if i := slices.Index(applied, key); waits && i >= 0 {
			applied, restart = slices.Delete(applied, i, i+1), append(restart, key)
		}
	}
	slices.Sort(applied)
	slices.Sort(restart)
	return now, applied, restart
}

// Pending returns the keys that differ between a running host and its files, which c was just read from. It leaves out the logins
// that the host follows by itself.
func Pending(running, c *Config) (needReload, needRestart []string) {
	_, needReload, needRestart = Reloaded(followed(running), c)
	return needReload, needRestart
}

// followed returns a copy of c with the logins that new connections get now.
func followed(c *Config) *Config {
	current := func(r Resource) Resource {
		if now, err := r.Current(); err == nil { // otherwise the key counts as changed
			r.Settings = now
		}
		return r
	}
	f := *c
	f.Brokers, f.Resources, f.logins = maps.Clone(c.Brokers), slices.Clone(c.Resources), maps.Clone(c.logins)
	for name, b := range f.Brokers {
		b.Settings = current(LoginOfBroker(c, name)).Settings
		f.Brokers[name] = b
	}
	for i, r := range f.Resources {
		f.Resources[i] = current(r)
	}
	for key, r := range f.logins {
		f.logins[key] = current(r)
	}
	return &f
}

// takeLogins gives now the logins of c, except in tables that need a restart: such a login may be meant for another server.
func takeLogins(now, c *Config, restart []string) {
	now.Resources, now.logins = slices.Clone(now.Resources), maps.Clone(now.logins)
	for _, r := range c.Resources {
		if i := slices.IndexFunc(now.Resources, r.sameButLogin); i >= 0 {
			now.Resources[i] = r
		}
	}
	for key := range now.logins {
		if !slices.Contains(restart, key) {
			now.logins[key] = c.logins[key]
		}
	}
	origins := map[string]*origin{}
	now.Brokers = maps.Clone(now.Brokers)
	for name, b := range now.Brokers {
		origins[name] = now.brokerOrigins[name]
		if read := c.Brokers[name]; b.sameButLogin(read) {
			b.Settings = read.Settings
			now.Brokers[name], origins[name] = b, c.brokerOrigins[name]
		}
	}
	now.brokerOrigins = origins
}

// withLive returns the old configuration with the parts of the new one that can change while queues are open.
func withLive(old, c *Config) *Config {
	r := *old
	r.Plans = c.Plans
	r.Handlers, r.Limits, r.Log.Level, r.Customer = c.Handlers, c.Limits, c.Log.Level, c.Customer
	r.customerByDefault = c.customerByDefault
	// If the new target is a queue that only opens with the next start, keep the old target until then.
	if _, open := old.Queues[c.Events]; open || c.Events == "" {
		r.Events = c.Events
	}
	queue, _, named := strings.Cut(c.OnDead, "/")
	if _, open := old.Queues[queue]; open || !named {
		r.OnDead = c.OnDead
	}
	r.Schedules = map[string]schedule.Schedule{}
	for name, s := range c.Schedules {
		if _, open := old.Queues[s.Queue]; open {
			r.Schedules[name] = s
		} else if was, ok := old.Schedules[name]; ok {
			r.Schedules[name] = was
		}
	}
	r.Drain, r.TrustSidecars, r.Warnings = c.Drain, c.TrustSidecars, c.Warnings
	r.Loaded = c.Loaded
	r.live = c.live
	r.Ledger.Payloads = c.Ledger.Payloads
	r.Queues = maps.Clone(old.Queues)
	for name, q := range r.Queues {
		if n, ok := c.Queues[name]; ok {
			q.Retry, q.UnknownJob, q.Jobs, q.Serves = n.Retry, n.UnknownJob, n.Jobs, n.Serves
			r.Queues[name] = q
		}
	}
	return &r
}

// sidecarSecrets are the secrets that a trusted sidecar has read: a digest of each value, by its env:NAME or file:PATH.
type sidecarSecrets struct {
	dir     string
	digests map[string][sha256.Size]byte
}

// SidecarSecretsChanged reports whether a secret that the handler's sidecar refers to has another value now, or none.
func SidecarSecretsChanged(h *Handler) bool {
	if h.fromSidecar == nil {
		return false
	}
	dir := h.fromSidecar.dir
	n := Node{reader: &reader{dir: dir, env: &environment{getenv: os.LookupEnv, dirs: []string{dir}}}}
	for ref, digest := range h.fromSidecar.digests {
		if v, err := n.resolveSecret(ref); err != nil || sha256.Sum256([]byte(v.value)) != digest {
			return true
		}
	}
	return false
}
