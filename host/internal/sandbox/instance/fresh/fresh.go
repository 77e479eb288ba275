// Package fresh is the default kind of instance: each message finds the memory of a newly started instance.
package fresh

import "github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"

// Kind describes fresh instances. They take the engine's default for every step.
var Kind = &kind.Kind{
	Name: "fresh",
	Why:  "every message finds the memory of a newly started instance",
	New:  func(inst kind.Instance) kind.Lifecycle { return inst },
}
