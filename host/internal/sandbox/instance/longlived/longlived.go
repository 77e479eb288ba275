// Package longlived is the kind of instance that the configuration calls "worker". The guest keeps its memory and its
// connections from one message to the next, and does background work between messages.
package longlived

import "github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"

// Kind describes worker instances.
var Kind = &kind.Kind{
	Name:         "worker",
	Why:          "configured: messages share the memory, connections and background work",
	SharesMemory: true,
	Background:   true,
	New:          kind.Instance.InBackground,
}
