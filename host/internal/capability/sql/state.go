package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// The states of a transaction, as ReadyForQuery has them.
const (
	idle   = 'I'
	active = 'T'
	failed = 'E'
)

// state is the session that a guest believes its connection to have. A unit is one of its transactions: from BEGIN to its
// end, or else the statements up to a Sync.
type state struct {
	status   byte
	unsynced bool // statements have run, and no Sync has followed
	history

	// These are about the current unit.
	isolation  statement.Level
	readOnly   bool
	acted      bool // it has done more than to read
	changed    bool // and not only perhaps, in a function
	wrote      bool // rows
	ran        bool // a statement
	declared   bool // a cursor
	passed     bool // another client has waited for its end in vain
	ofMessage  bool // a worker's current message has a statement in it
	sawWrites  int  // transaction.writes after its latest statement
	savepoints []mark
	before     int // the number of settings when it began

	settings  []setting // for the session, in the order in which they were made
	kept      int       // bytes of these and the savepoints
	suspended int       // bytes of the rows of portals that the guest has not read to their end
}

// history is the part of a state that outlasts its units.
type history struct {
	initial  []setting // of the handshake
	units    int       // that have ended
	stays    bool      // a statement may have left something on the server's connection
	summoned bool      // one has called a function for its own sake, perhaps for a lock
	hasActed bool      // one has done more than to read

	stayer       *statement.Statement // the latest one that has set stays
	unrepeatable bool                 // one has left something that neither settings nor a survey show
	sessionLocks int                  // advisory locks that were asked for and not released
}

// setting is a statement that repeats a change of a setting.
type setting struct {
	name, text string
	value      string // only if it is initial
	late       bool   // it is initial, but has followed the handshake
}

func setConfig(name, value string, local bool) string {
	return "SELECT pg_catalog.set_config(" + pool.Quote(name) + ", " + pool.Quote(value) + ", " + strconv.FormatBool(local) + ")"
}

// repeating returns the statements that make settings again.
func repeating(settings []setting) (texts []string) {
	for _, s := range settings {
		texts = append(texts, s.text)
	}
	return texts
}

// mark is a savepoint, and the number of settings before it.
type mark struct {
	name     string
	settings int
}

// open reports whether a unit has begun.
func (s *state) open() bool { return s.status != idle || s.unsynced }

// note follows a result.
func (s *state) note(w *work) {
	r := w.result
	switch {
	case r.err != nil && (s.status == idle || w.Kind == statement.Commit && !w.describe):
		s.endUnit(false)
		return
	case r.err != nil:
		s.status, s.acted, s.changed = failed, true, true
		return
	case w.describe:
		w.known = r.params
	case w.Kind == statement.Commit, w.Kind == statement.Rollback:
		isolation, readOnly, chain := s.isolation, s.readOnly, w.Chain && s.status != idle
		if s.endUnit(w.Kind == statement.Commit && s.status != failed); chain {
			s.status, s.isolation, s.readOnly = active, isolation, readOnly
		}
		return
	default:
		s.noteStatement(w)
		s.unsynced = true
	}
	if w.last && s.status == idle {
		s.endUnit(true)
	}
}

func (s *state) noteStatement(w *work) {
	switch w.Kind {
	case statement.Empty:
		return
	case statement.Begin, statement.SetTransaction:
		if w.Kind == statement.Begin {
			s.status = active
		}
		s.isolation, s.readOnly = max(s.isolation, w.Isolation), s.readOnly || w.ReadOnly
		return
	case statement.Savepoint:
		s.savepoints, s.kept = append(s.savepoints, mark{strings.Clone(w.Name), len(s.settings)}), s.kept+entrySize+len(w.Name)
	case statement.Release, statement.RollbackTo:
		s.leaveSavepoint(w)
	case statement.Set:
		if !strings.HasPrefix(w.Name, "transaction_") && w.Name != "seed" { // these must not be repeated
			s.set(w.Name, w.Text)
		}
		for _, one := range s.defaults(w) {
			s.set(one.name, one.text)
		}
	}
	for _, c := range w.Configs {
		name, value, local, known := w.config(c)
		s.unrepeatable = s.unrepeatable || !known
		if s.stays = s.stays || !local; known && !local {
			s.set(strings.ToLower(name), "SELECT pg_catalog.set_config("+pool.Quote(name)+", "+value+", false)")
		}
	}
	verb, _, _ := strings.Cut(w.result.tag, " ")
	s.wrote = s.wrote || slices.Contains([]string{"INSERT", "UPDATE", "DELETE", "MERGE", "TRUNCATE"}, verb) || w.Kind == statement.CopyIn
	s.acted, s.stays = s.acted || !w.Reads, s.stays || w.Stays
	if w.Stays {
		s.stayer = w.Statement
	}
	s.noteLasting(w)
	s.ran = true
	s.changed = s.changed || !w.Selects
	s.declared = s.declared || w.Verb == "DECLARE" || w.Verb == "FETCH"
	s.summoned = s.summoned || (w.Stays && len(w.Calls) > 0)
	s.hasActed = s.hasActed || s.acted
}

func (s *state) set(name, text string) {
	s.settings, s.kept = append(s.settings, setting{name: strings.Clone(name), text: strings.Clone(text)}), s.kept+entrySize+len(text)
}

func (s *state) leaveSavepoint(w *work) {
	for i, m := range slices.Backward(s.savepoints) {
		if m.name != w.Name {
			continue
		}
		if w.Kind == statement.Release {
			s.savepoints, s.kept = s.savepoints[:i], s.kept-entrySize-len(m.name)
		} else {
			s.savepoints, s.settings, s.status = s.savepoints[:i+1], s.settings[:m.settings], active
		}
		return
	}
}

func (s *state) endUnit(committed bool) {
	all := s.settings
	if !committed {
		all = all[:s.before]
	}
	s.units++
	*s = state{status: idle, history: s.history, suspended: s.suspended}
	seen := map[string]bool{}
	for _, one := range slices.Backward(all) { // the latest for each name counts
		if !seen[one.name] {
			seen[one.name] = true
			s.set(one.name, one.text)
		}
	}
	slices.Reverse(s.settings)
	s.before = len(s.settings)
}

// config returns the arguments of a call of set_config, with the value as SQL. known is false if the host cannot tell whether the
// call outlasts its transaction, or whether and what it then sets.
func (w *work) config(c statement.Config) (name, value string, local, known bool) {
	scope, known := w.argument(c.Local)
	if known && scope != nil && statement.IsTrue(*scope) {
		return "", "", true, true
	}
	n, nameKnown := w.argument(c.Name)
	v, valueKnown := w.argument(c.Value)
	switch {
	case !known || !nameKnown || !valueKnown || n == nil || w.Conditional:
		return "", "", false, false
	case v == nil:
		return *n, "NULL", false, true
	}
	return *n, pool.Quote(*v), false, true
}

// argument returns a constant or a parameter as text; nil is NULL.
func (w *work) argument(a statement.Argument) (value *string, known bool) {
	if a.Param == 0 || a.Param > len(w.bind.Parameters) {
		return a.Constant, a.Constant != nil
	}
	raw := w.bind.Parameters[a.Param-1]
	if raw == nil {
		return nil, true
	}
	text, ok := textOf(w.typeOf(a.Param-1), formatOf(w.bind.ParameterFormatCodes, a.Param-1), raw)
	return &text, ok
}
