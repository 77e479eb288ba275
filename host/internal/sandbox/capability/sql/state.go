package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// The states of a transaction, as the message ReadyForQuery reports them.
const (
	idle   = 'I'
	active = 'T'
	failed = 'E'
)

// state is the server session that a guest believes its connection to have. This package calls a transaction of the
// guest a unit, to tell it from the server's real transaction. A unit lasts from BEGIN to COMMIT or ROLLBACK. Without
// BEGIN, it consists of the statements up to a Sync.
type state struct {
	status   byte
	unsynced bool // true if statements have run, and no Sync has followed yet
	history

	// The following fields describe the guest's current transaction.
	isolation  statement.Level
	readOnly   bool
	acted      bool // true if a statement may have written or locked something, even if only in a function
	changed    bool // true if a statement has failed, or has written or locked something directly
	wrote      bool // true if an INSERT, UPDATE, DELETE, MERGE, TRUNCATE or COPY FROM has succeeded
	ran        bool // true if any statement has run
	declared   bool // true if a cursor was declared or fetched from
	waitedFor  bool // true if another client has waited in vain for this transaction to end
	ofMessage  bool // true if a worker instance's current message has run a statement in the transaction
	sawWrites  int  // the value of transaction.writes after the latest statement
	savepoints []savepoint
	before     int // the length of settings when the transaction began

	settings   []setting // the session's settings, in the order in which they were made
	stateBytes int       // the size of settings and savepoints, in bytes
	suspended  int       // the size of the rows in portals that the guest has not read to the end, in bytes
}

// history is the part of a client's state that outlasts its transactions.
type history struct {
	initial         []setting // the settings from the handshake
	units           int       // how many transactions of the guest have ended
	hasSessionState bool      // true if a statement may have left state in the server's session
	calledForEffect bool      // true if a statement has called a function for its side effect, such as a lock
	hasActed        bool      // true if any transaction so far may have written or locked something

	stateStatement *statement.Statement // the latest statement that has set hasSessionState
	unrepeatable   bool                 // true if the session has state that the host can neither recreate nor inspect
	sessionLocks   int                  // how many session-level advisory locks were requested and not released
	hasOtherState  bool                 // true if a statement may have left more in the session than settings

	// The next two fields are set only for a connection from a warm image; see opening.go.
	fromHook []setting // the settings that the host makes in place of the guest's hook
	pending  []setting // those of them that the guest's first transaction must make
}

// setting is a change of a session setting. text is a statement that makes the same change again.
type setting struct {
	name, text string
	value      string // set only for the settings in history.initial
	late       bool   // true for an initial setting that a statement made after the handshake, in the module's start or warm-up
}

// sessionConfig returns the setting that a call of set_config makes for the session. value is quoted as SQL.
func sessionConfig(name, value string) setting {
	return setting{name: strings.ToLower(name), text: "SELECT pg_catalog.set_config(" + pool.Quote(name) + ", " + value + ", false)"}
}

// lasts reports whether a SET statement has a lasting effect. The settings transaction_* and seed act only once, and must
// not be applied again.
func (cmd *command) lasts() bool {
	return !strings.HasPrefix(cmd.Name, "transaction_") && cmd.Name != "seed"
}

// latest returns only the latest change of each setting.
func latest(all []setting) (kept []setting) {
	seen := map[string]bool{}
	for _, one := range slices.Backward(all) {
		if !seen[one.name] {
			seen[one.name] = true
			kept = append(kept, one)
		}
	}
	slices.Reverse(kept)
	return kept
}

func setConfig(name, value string, local bool) string {
	return "SELECT pg_catalog.set_config(" + pool.Quote(name) + ", " + pool.Quote(value) + ", " + strconv.FormatBool(local) + ")"
}

// repeating returns the statements that apply these settings again.
func repeating(settings []setting) (texts []string) {
	for _, s := range settings {
		texts = append(texts, s.text)
	}
	return texts
}

// savepoint is a savepoint of the guest. settings is the length of state.settings when the savepoint was made.
type savepoint struct {
	name     string
	settings int
}

// open reports whether the guest has an open transaction, explicit or implicit.
func (s *state) open() bool { return s.status != idle || s.unsynced }

// note updates the state with the result of a command.
func (s *state) note(cmd *command) {
	r := cmd.result
	switch {
	case r.err != nil && (s.status == idle || cmd.Kind == statement.Commit && !cmd.describe):
		s.endUnit(false)
		return
	case r.err != nil:
		s.status = failed
		s.acted = true
		s.changed = true
		return
	case cmd.describe:
		cmd.known = r.params
	case cmd.Kind == statement.Commit, cmd.Kind == statement.Rollback:
		isolation := s.isolation
		readOnly := s.readOnly
		chain := cmd.Chain && s.status != idle
		if s.endUnit(cmd.Kind == statement.Commit && s.status != failed); chain {
			s.status = active
			s.isolation = isolation
			s.readOnly = readOnly
		}
		return
	default:
		s.noteStatement(cmd)
		s.unsynced = true
	}
	if cmd.last && s.status == idle {
		s.endUnit(true)
	}
}

func (s *state) noteStatement(cmd *command) {
	switch cmd.Kind {
	case statement.Empty:
		return
	case statement.Begin, statement.SetTransaction:
		if cmd.Kind == statement.Begin {
			s.status = active
			s.adoptPending()
		}
		s.isolation = max(s.isolation, cmd.Isolation)
		s.readOnly = s.readOnly || cmd.ReadOnly
		return
	case statement.Savepoint:
		s.savepoints = append(s.savepoints, savepoint{strings.Clone(cmd.Name), len(s.settings)})
		s.stateBytes = s.stateBytes + entrySize + len(cmd.Name)
	case statement.Release, statement.RollbackTo:
		s.leaveSavepoint(cmd)
	case statement.Set:
		if cmd.lasts() {
			s.set(cmd.Name, cmd.Text)
		}
		for _, one := range s.defaults(cmd) {
			s.set(one.name, one.text)
		}
	}
	for _, c := range cmd.Configs {
		name, value, local, known := cmd.config(c)
		s.unrepeatable = s.unrepeatable || !known
		s.hasSessionState = s.hasSessionState || !local
		if known && !local {
			one := sessionConfig(name, value)
			s.set(one.name, one.text)
		}
	}
	verb, _, _ := strings.Cut(cmd.result.tag, " ")
	s.wrote = s.wrote || slices.Contains([]string{"INSERT", "UPDATE", "DELETE", "MERGE", "TRUNCATE"}, verb) || cmd.Kind == statement.CopyIn
	s.acted = s.acted || !cmd.Reads
	s.hasSessionState = s.hasSessionState || cmd.Stays
	if cmd.Stays {
		s.stateStatement = cmd.Statement
		s.hasOtherState = s.hasOtherState || cmd.Kind != statement.Set
	}
	s.noteLasting(cmd)
	s.ran = true
	s.changed = s.changed || !cmd.Selects
	s.declared = s.declared || cmd.Verb == "DECLARE" || cmd.Verb == "FETCH"
	s.calledForEffect = s.calledForEffect || (cmd.Stays && len(cmd.Calls) > 0)
	s.hasActed = s.hasActed || s.acted
}

func (s *state) set(name, text string) {
	s.settings = append(s.settings, setting{name: strings.Clone(name), text: strings.Clone(text)})
	s.stateBytes = s.stateBytes + entrySize + len(text)
}

// adoptPending makes the pending settings part of the transaction that has just begun.
func (s *state) adoptPending() {
	for _, one := range s.pending {
		s.set(one.name, one.text)
		s.hasSessionState = true
	}
	s.pending = nil
}

func (s *state) leaveSavepoint(cmd *command) {
	for i, m := range slices.Backward(s.savepoints) {
		if m.name != cmd.Name {
			continue
		}
		if cmd.Kind == statement.Release {
			s.savepoints = s.savepoints[:i]
			s.stateBytes = s.stateBytes - entrySize - len(m.name)
		} else {
			s.savepoints = s.savepoints[:i+1]
			s.settings = s.settings[:m.settings]
			s.status = active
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
	for _, one := range latest(all) {
		s.set(one.name, one.text)
	}
	s.before = len(s.settings)
}

// config returns the arguments of a call of set_config, with the value quoted as SQL. known is false if the host cannot
// tell whether the call is local to the transaction. For a call that is not local, known is also false if the host
// cannot tell whether the call runs, or what it sets.
func (cmd *command) config(c statement.Config) (name, value string, local, known bool) {
	scope, known := cmd.argument(c.Local)
	if known && scope != nil && statement.IsTrue(*scope) {
		return "", "", true, true
	}
	n, nameKnown := cmd.argument(c.Name)
	v, valueKnown := cmd.argument(c.Value)
	switch {
	case !known || !nameKnown || !valueKnown || n == nil || cmd.Conditional:
		return "", "", false, false
	case v == nil:
		return *n, "NULL", false, true
	}
	return *n, pool.Quote(*v), false, true
}

// argument returns the value of a constant or a parameter as text. A nil value stands for NULL.
func (cmd *command) argument(a statement.Argument) (value *string, known bool) {
	if a.Param == 0 || a.Param > len(cmd.bind.Parameters) {
		return a.Constant, a.Constant != nil
	}
	raw := cmd.bind.Parameters[a.Param-1]
	if raw == nil {
		return nil, true
	}
	text, ok := textOf(cmd.typeOf(a.Param-1), formatOf(cmd.bind.ParameterFormatCodes, a.Param-1), raw)
	return &text, ok
}

// packSettings returns settings in a form that is stored with an image; see capability.Run.Started. unpackSettings is its inverse.
func packSettings(all []setting) (texts []string) {
	for _, s := range all {
		texts = append(texts, s.name, s.text, s.value, strconv.FormatBool(s.late))
	}
	return texts
}

func unpackSettings(texts []string) (all []setting) {
	for s := range slices.Chunk(texts, 4) {
		all = append(all, setting{name: s[0], text: s[1], value: s[2], late: s[3] == "true"})
	}
	return all
}
