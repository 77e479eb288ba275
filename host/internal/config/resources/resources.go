// Package resources keeps open what handlers share through their capabilities, such as databases.
package resources

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// Open is an open [TABLE.NAME].
type Open struct {
	capability.Resource
	Kind *capability.Kind
	Name string
}

// String returns a name such as "database main".
func (o *Open) String() string { return o.Kind.Resources.Key + " " + o.Name }

// Set has all resources of a configuration, in the order of their names.
type Set []*Open

// OpenAll opens the resources of a configuration. None connects before it is used.
func OpenAll(c *config.Config, log *slog.Logger) (Set, error) {
	var s Set
	for _, k := range builtin.All {
		for _, r := range c.Resources {
			if k.Resources == nil || k.Resources.Table != r.Table {
				continue
			}
			open, err := k.Resources.Open(r.Name, r.Settings, log)
			if err != nil {
				s.Close()
				return nil, fmt.Errorf("[%s.%s]: %w", r.Table, r.Name, err)
			}
			s = append(s, &Open{open, k, r.Name})
		}
	}
	s.Follow(c)
	return s, nil
}

// follower is a Resource whose login can change while it is open.
type follower interface {
	Follow(current func() (drivers.Settings, error))
}

// Follow makes the resources log in as a configuration says. Nothing else about them may differ in it.
func (s Set) Follow(c *config.Config) {
	for _, o := range s {
		for _, r := range c.Resources {
			if f, ok := o.Resource.(follower); ok && r.Table == o.Kind.Resources.Table && r.Name == o.Name {
				f.Follow(r.Current)
			}
		}
	}
}

// Of returns the resource that a handler was granted, and the grant; nil if it has none. There is an error if the resource was
// added to the configuration after the set was opened.
func (s Set) Of(h *config.Handler) (*Open, drivers.Settings, error) {
	if len(h.Grants) == 0 {
		return nil, nil, nil
	}
	for _, k := range builtin.All {
		grant := h.Grants[k.Key]
		if k.Resources == nil || grant == nil {
			continue
		}
		name := grant.Text(k.Resources.Key)
		for _, o := range s {
			if o.Kind == k && o.Name == name {
				return o, grant, nil
			}
		}
		return nil, nil, fmt.Errorf("[%s.%s] is new, and needs a restart of the host", k.Resources.Table, name)
	}
	return nil, nil, nil
}

// Run looks after the resources until ctx ends.
func (s Set) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, o := range s {
		running.Go(func() { o.Run(ctx) })
	}
	running.Wait()
}

// Close follows when all seats are left.
func (s Set) Close() {
	for _, o := range s {
		o.Close()
	}
}
