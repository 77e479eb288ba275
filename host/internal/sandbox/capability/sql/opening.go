package sql

import (
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// Many applications have a hook that makes session settings for each new connection. A message from a warm image finds
// its connection open, so the hook does not run, and the host must make these settings instead. The warm-up runs show
// which they are: the hook makes them before the connection's first work, and later messages do not make them again.
// Any other setting belongs to one message, and stays out of the image. The twin check confirms the result, because it
// compares the settings under which each statement runs.

// opening has the settings that a connection got before its first work in the warm-up runs.
type opening struct {
	settings []setting
	// committed is how many of the settings were committed by then. The others are part of the first transaction that
	// does work, and end if that transaction rolls back.
	committed int
	repeated  map[string]bool // the texts of the settings that a later run has made before its own work
}

// phase says how far one warm-up run has come with one connection.
type phase int

const (
	connecting phase = iota + 1 // the run is the connection's first, and has done no work on it yet
	resuming                    // an earlier run has used the connection, and this run has done no work on it yet
	working
)

// phaseOf returns the phase of a client in this warm-up run.
func (s *session) phaseOf(c *client) phase {
	if s.phases == nil {
		s.phases = map[*client]phase{}
	}
	switch {
	case s.phases[c] != 0:
	case c.opening == nil:
		c.opening = &opening{repeated: map[string]bool{}}
		s.phases[c] = connecting
	default:
		s.phases[c] = resuming
	}
	return s.phases[c]
}

// add records settings that a run makes before its work.
func (o *opening) add(settings []setting, p phase, inTransaction bool) {
	if p == resuming {
		for _, one := range settings {
			o.repeated[one.text] = true
		}
		return
	}
	o.settings = append(o.settings, settings...)
	if !inTransaction {
		o.endTransaction(true)
	}
}

func (o *opening) endTransaction(committed bool) {
	if !committed {
		o.settings = o.settings[:o.committed]
	}
	o.committed = len(o.settings)
}

// ofHook returns the settings that only the connection's first run has made. o may be nil.
func (o *opening) ofHook() (committed, pending []setting) {
	if o == nil {
		return nil, nil
	}
	for i, one := range o.settings {
		// If a hook and a message make the same setting, the first of the two is the hook's.
		ofMessage := o.repeated[one.text] && !slices.Contains(o.settings[i+1:], one)
		one.late = true
		switch {
		case ofMessage:
		case i < o.committed:
			committed = append(committed, one)
		default:
			pending = append(pending, one)
		}
	}
	return committed, pending
}

// onlySets returns the session settings that a command makes. It returns nil if the command does anything else too, or
// if the host could not repeat the command.
func (cmd *command) onlySets() (all []setting) {
	if cmd.describe {
		return nil
	}
	if cmd.Kind == statement.Set && cmd.lasts() && !cmd.Resets {
		return []setting{{name: strings.Clone(cmd.Name), text: strings.Clone(cmd.Text)}}
	}
	if cmd.Verb != "SELECT" || !cmd.Selects || cmd.Stays {
		return nil
	}
	for _, c := range cmd.Configs {
		name, value, local, known := cmd.config(c)
		if local || !known {
			return nil
		}
		all = append(all, sessionConfig(name, value))
	}
	return all
}

// inEffect returns a text that is the same for two sessions with the same settings.
func (s *state) inEffect() string { return strings.Join(repeating(latest(s.settings)), "\n") }
