// Package builtin has the list of the kinds of instance. The engine and the configuration both read it.
package builtin

import (
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/instance/fresh"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/longlived"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/reuse"
)

var all = []*kind.Kind{
	fresh.Kind,
	reuse.Kind,
	longlived.Kind,
}

// Named returns the kind with this name. For an unknown or empty name it returns the default kind.
func Named(name string) *kind.Kind {
	i := slices.IndexFunc(all, func(k *kind.Kind) bool { return k.Name == name })
	if i < 0 {
		return fresh.Kind
	}
	return all[i]
}

// Names returns the names of all kinds.
func Names() (names []string) {
	for _, k := range all {
		names = append(names, k.Name)
	}
	return names
}
