// Package reuse is the kind of instance whose messages share the memory, but no connections and no background work.
package reuse

import (
	"cmp"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
)

// Kind describes reused instances.
var Kind = &kind.Kind{
	Name:         "reuse",
	Why:          "configured: messages share the memory",
	SharesMemory: true,
	New:          func(inst kind.Instance) kind.Lifecycle { return lifecycle{inst} },
}

type lifecycle struct{ kind.Instance }

// Reusable gives a reason for every replacement, because the operator has chosen this kind in order to avoid starts.
func (l lifecycle) Reusable(end *abi.End) (ok bool, reason string) {
	s := l.State()
	leaks := s.Size > 4*s.StartSize && s.Size > s.Limit/2 // the limit may soon fail a message
	switch {
	case end.Cause != abi.Returned:
		return false, "a run has not returned: " + end.Word()
	case leaks:
		return false, cmp.Or(s.Leftover, s.GrowthReason())
	case s.Leftover != "":
		return false, s.Leftover + `; instances = "worker" keeps connections and background work`
	}
	return true, ""
}
