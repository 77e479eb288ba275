package config

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// Resource is something that handlers share through a capability, such as [databases.NAME].
type Resource struct {
	Table, Name string
	Settings    drivers.Settings

	origin *origin
}

// Format leaves out the settings, because they have passwords.
func (r Resource) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "[%s.%s]", r.Table, r.Name) }

// MarshalJSON does the same.
func (r Resource) MarshalJSON() ([]byte, error) { return json.Marshal(fmt.Sprint(r)) }

// withResources adds the tables that capabilities describe to the keys of the file.
func (c *Config) withResources(known Fields) Fields {
	for _, k := range builtin.All {
		if d := k.Resources; d != nil {
			known[d.Table] = func(n Node) {
				for _, child := range n.children() {
					c.Resources = append(c.Resources, readResource(child, d))
				}
			}
		}
	}
	return known
}

func readResource(n Node, d *capability.Resources) Resource {
	r, before := Resource{Table: d.Table, Name: n.Name(), Settings: drivers.Settings{}}, len(n.issues)
	if !queueName.MatchString(r.Name) {
		n.Fail("is not a %s name; %s", d.Key, QueueNameRule)
	}
	r.origin = readWithOrigin(n, Fields{}, d.Key, d.Settings, r.Settings)
	if len(n.issues) == before {
		if key, err := d.Check(r.Settings); err != nil {
			n.Key(key).Fail("%v", err)
		}
	}
	return r
}

// missingResources returns a text for each key of a handler that names a resource which is not there.
func (c *Config) missingResources(h *Handler) map[string]string {
	missing := map[string]string{}
	for _, k := range builtin.All {
		if k.Resources == nil {
			continue
		}
		names := map[string]bool{}
		for _, r := range c.Resources {
			names[r.Name] = r.Table == k.Resources.Table
		}
		switch name := h.Grants[k.Key].Text(k.Resources.Key); {
		case name == "" || names[name]:
		case len(names) == 0:
			missing[k.Key] = fmt.Sprintf("there is no [%s.%s]; add it, with its url", k.Resources.Table, name)
		default:
			missing[k.Key] = fmt.Sprintf("there is no [%s.%s]; %s", k.Resources.Table, name, didYouMean(name, names))
		}
	}
	return missing
}

// inherit gives a handler's grants what they get from their resources. It copies them first, because they are shared.
func (c *Config) inherit(h *Handler) {
	for _, k := range builtin.All {
		for _, r := range c.Resources {
			if k.Resources == nil || r.Table != k.Resources.Table || r.Name != h.Grants[k.Key].Text(k.Resources.Key) {
				continue
			}
			if grant := k.Resources.Inherited(r.Settings); len(grant) > 0 {
				maps.Copy(grant, h.Grants[k.Key])
				h.Grants = maps.Clone(h.Grants)
				h.Grants[k.Key] = grant
			}
		}
	}
}

func (c *Config) checkResources(root Node) {
	for _, job := range slices.Sorted(maps.Keys(c.Handlers)) {
		h := c.Handlers[job]
		for key, text := range c.missingResources(&h) {
			root.Key("handlers", job, key).Fail("%s", text)
		}
	}
}
