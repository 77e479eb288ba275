package setup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/features/history"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

// pgUser is a part of the host that connects to PostgreSQL.
type pgUser struct {
	kind, name          string // of its findings
	url, user, password string
	// most returns how many connections it may open, and key says how to lower that.
	maximum func(pool.Limits) int
	key     string
	// longest is the longest timeout of the handlers that use it.
	longest time.Duration
}

func pgUsers(c *config.Config, handlers []config.Handler) (all []pgUser) {
	for _, name := range slices.Sorted(maps.Keys(c.Brokers)) {
		if b := c.Brokers[name]; b.Driver == pgdriver.Kind.Name {
			o := pgdriver.OptionsOf(b.Settings, name)
			all = append(all, pgUser{kind: "broker", name: name, url: o.URL, user: o.User, password: o.Password, key: "pool_max_conns in its url",
				maximum: func(l pool.Limits) int { return l.DriverPool + 1 }}) // one more listens
		}
	}
	for _, r := range c.Resources {
		if r.Table != sql.Kind.Resources.Table {
			continue
		}
		u := pgUser{kind: "database", name: r.Name, url: r.Settings.Text("url"), password: r.Settings.Text("password"), key: "its pool"}
		pools := 1
		for _, h := range handlers {
			if h.Grants[sql.Kind.Key].Text(sql.Kind.Resources.Key) == r.Name {
				u.longest = max(u.longest, h.Timeout)
				if h.Instances == "worker" {
					pools = 2
				}
			}
		}
		u.maximum = func(pool.Limits) int { return pools * r.Settings.Integer("pool") }
		all = append(all, u)
	}
	if o, set := history.OptionsOf(c); set {
		all = append(all, pgUser{kind: "history", name: o.Schema, url: o.URL, password: o.Password, maximum: func(pool.Limits) int { return pghistory.Connections }})
	}
	return all
}

// checkServers warns of limits of PostgreSQL that the host meets only under load, or in a long run. Brokers, databases and
// the history often share one server, so their connections are added up. It waits until the earlier findings have no error of
// these, because a server that is away would be named twice, and cost its timeout twice.
func checkServers(ctx context.Context, c *config.Config, handlers []config.Handler, earlier []Finding) (fs []Finding) {
	if slices.ContainsFunc(earlier, func(f Finding) bool {
		return f.Level == "error" && slices.Contains([]string{"queue", "database", "history"}, f.Kind)
	}) {
		return nil
	}
	type demand struct {
		first pgUser
		sum   int
		parts []string
	}
	var limits []pool.Limit
	demands := map[pool.Limit]*demand{}
	for _, u := range pgUsers(c, handlers) {
		l, err := pool.AskLimits(ctx, u.url, u.user, u.password)
		if err != nil {
			fs = append(fs, Finding{u.kind, u.name, "warning", "the server's limits are not checked: " + err.Error()})
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(l.Timeouts)) {
			if limit := l.Timeouts[name]; limit < u.longest {
				fs = append(fs, Finding{u.kind, u.name, "warning", fmt.Sprintf("%s is %s, but a handler's timeout is %s: the server can end "+
					"the connection of a longer run; raise it with ALTER ROLE ... SET, or lower the timeout", name, limit, u.longest)})
			}
		}
		for _, limit := range l.Connections {
			d := demands[limit]
			if d == nil {
				d = &demand{first: u}
				demands[limit], limits = d, append(limits, limit)
			}
			d.sum += u.maximum(l)
			d.parts = append(d.parts, fmt.Sprintf("%s %s: %d", u.kind, u.name, u.maximum(l)))
			if u.key != "" {
				d.parts[len(d.parts)-1] += ", by " + u.key
			}
		}
	}
	for _, limit := range limits {
		if d := demands[limit]; d.sum > limit.Max {
			fs = append(fs, Finding{d.first.kind, d.first.name, "warning", fmt.Sprintf("this host may open %d connections (%s), but %s allows "+
				"only %d, which other hosts and applications need too; lower these, raise the limit, or connect through a pooler",
				d.sum, strings.Join(d.parts, "; "), limit.Setting, limit.Max)})
		}
	}
	return fs
}
