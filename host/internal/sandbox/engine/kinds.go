package engine

import (
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
)

func kindNamed(name Instances) *kind.Kind { return builtin.Named(string(name)) }

// expectedInstances returns the kind of a module's instances, and the reason for that kind, before any instance has started.
func expectedInstances(l *check.Module, cfg Config) (Instances, string) {
	switch {
	case l.OldScript && cfg.Instances == "" && cfg.Origin == nil: // a repeatable run must not depend on earlier runs
		return Reuse, "the default for JavaScript that an earlier guesthand built: messages share the memory"
	case l.Dialect == check.Command || l.Entry == check.StartExport:
		return Fresh, "a command always gets a new memory"
	}
	k := kindNamed(cfg.Instances)
	return Instances(k.Name), k.Why
}

// effectiveKind returns the kind that runs a module. That is the expected kind, unless the configuration asks for
// background work: a command cannot do any, and the configured kind's Start then refuses the command with a remedy.
func effectiveKind(configured, expected Instances) *kind.Kind {
	if k := kindNamed(configured); k.Background {
		return k
	}
	return kindNamed(expected)
}
