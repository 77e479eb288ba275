package catalog

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// repairShown is how long a trouble is reported after its repair, unless the job is deployed again before.
const repairShown = time.Hour

// Trouble is something in the store that no host with this key has written there.
type Trouble struct {
	Job      string // "" if it concerns no single job
	Text     string
	Since    time.Time
	Repaired bool // false if the store still has it
	OtherKey bool // the record may be right, and this host's keys wrong

	shard shard
}

// noteTroubles replaces the troubles that a shard still has. The caller holds busy.
func (c *Catalog) noteTroubles(s shard, found map[string]Trouble) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.troubles, func(name string, t Trouble) bool { return t.shard == s && !t.Repaired && found[name].Text == "" })
	for name, t := range found {
		old := c.troubles[name]
		t.shard = s
		t.Since = time.Now().UTC()
		if old.Text != t.Text {
			c.o.Logger.Error(t.Text, logkey.Job, t.Job)
		} else if !t.Repaired {
			t.Since = old.Since
		}
		c.troubles[name] = t
	}
}

func (c *Catalog) forgetTrouble(job string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.troubles, job)
}

// Troubles returns what is wrong in the store, and what was repaired in the last hour.
func (c *Catalog) Troubles() []Trouble {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := slices.DeleteFunc(slices.Collect(maps.Values(c.troubles)), func(t Trouble) bool {
		return t.Repaired && time.Since(t.Since) > repairShown
	})
	slices.SortFunc(all, func(a, b Trouble) int { return strings.Compare(a.Job+a.Text, b.Job+b.Text) })
	return all
}

// noteForeign replaces the jobs of a shard that Withheld reports. The caller holds busy.
func (c *Catalog) noteForeign(s shard, jobs []string) {
	if slices.Equal(c.foreign[s], jobs) {
		return
	}
	c.foreign[s] = slices.Clone(jobs)
	all := map[string]bool{}
	for _, some := range c.foreign {
		for _, job := range some {
			all[job] = true
		}
	}
	c.withheld.Store(&all)
}

// Withheld reports whether the store has a record of the job that this host cannot authenticate, and that may be the newest one.
func (c *Catalog) Withheld(job string) bool { return (*c.withheld.Load())[job] }

// LacksKey reports whether this host has met a record or a secret that its keys cannot read.
func (c *Catalog) LacksKey() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	lacks := len(*c.withheld.Load()) > 0
	for _, t := range c.troubles {
		lacks = lacks || t.OtherKey
	}
	for _, entries := range c.records {
		for _, e := range entries {
			lacks = lacks || e.unreadable
		}
	}
	return lacks
}
