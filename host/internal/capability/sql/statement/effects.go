package statement

import (
	"maps"
	"strings"
)

// Effects is what code may do to its session. The server tells which temporary tables exist and which value a setting has, but
// not whether a commit ends them. Only the source says that. The zero value has no effects.
type Effects struct {
	Calls Names // functions
	// Session and Local are the settings that it makes for the session, and for the transaction.
	Session, Local Names
	Tables         map[string]Fate // the temporary ones that it creates
}

// Computed stands for a name that the code puts together when it runs.
const Computed = ""

// Names is a set.
type Names map[string]bool

// Add adds a name. It does not keep the text of which the name is a part.
func (n *Names) Add(name string) {
	if *n == nil {
		*n = Names{}
	}
	if name = name[:min(len(name), 4*maxName)]; !(*n)[name] {
		(*n)[strings.Clone(name)] = true
	}
}

// Join adds the names of another set.
func (n *Names) Join(other Names) {
	if *n == nil {
		*n = maps.Clone(other)
		return
	}
	maps.Copy(*n, other)
}

// Fate is what a commit does with a temporary table. If the source leaves that open, it has several bits.
type Fate int

// The fates.
const (
	Kept Fate = 1 << iota
	Emptied
	Dropped
)

// Join adds the effects of other code.
func (e *Effects) Join(other Effects) {
	e.Calls.Join(other.Calls)
	e.Session.Join(other.Session)
	e.Local.Join(other.Local)
	for name, fate := range other.Tables {
		e.addTable(name, fate)
	}
}

// Len returns the number of names.
func (e *Effects) Len() int { return len(e.Calls) + len(e.Session) + len(e.Local) + len(e.Tables) }

// Locks reports whether the code takes or releases advisory locks of the session.
func (e *Effects) Locks() bool {
	for name := range e.Calls {
		if isAdvisory(name) && !strings.Contains(name, "_xact_") {
			return true
		}
	}
	return false
}

func isAdvisory(function string) bool {
	return strings.HasPrefix(function, "pg_advisory_") || strings.HasPrefix(function, "pg_try_advisory_")
}

func (e *Effects) addTable(name string, fate Fate) {
	if e.Tables == nil {
		e.Tables = map[string]Fate{}
	}
	e.Tables[strings.Clone(name)] |= fate
}

// MaxNames is after how many names EffectsOf stops.
const MaxNames = 10000

// EffectsOf reads a statement, or the body of a function. It also reads the texts in that, because EXECUTE may run them.
func EffectsOf(source string) Effects {
	var r reader
	r.read(lexer{source}, true, 0)
	r.endTable()
	return r.Effects
}

// reader collects Effects.
type reader struct {
	Effects
	table string // the latest that is created
	fate  Fate   // of that table; 0 once its statement has ended
}

// maxQuoting is how deep texts in texts are read.
const maxQuoting = 4

// read goes through code. begins is true if its first word is that of a statement.
func (r *reader) read(l lexer, begins bool, depth int) {
	var last token
	executes := false // a text at this place is a statement
	for t := l.next(); t.kind != end && r.Len() <= MaxNames; last, t = t, l.next() {
		switch {
		case t.kind == text && depth < maxQuoting:
			inside, _ := t.constant()
			r.read(lexer{inside}, executes, depth+1)
		case t.is("(") && last.isName():
			r.call(last.shortName(), l)
		case begins && (t.is("SET") || t.is("RESET")):
			r.setting(strings.ToUpper(t.text), l)
		case t.is("TABLE") && (last.is("TEMP") || last.is("TEMPORARY") || last.is("CREATE")):
			r.createTable(l, !last.is("CREATE"))
		case t.is("COMMIT") && last.is("ON"):
			r.onCommit(l)
		case t.is(";"):
			r.endTable()
		}
		begins = t.is(";") || t.is("BEGIN") || t.is("THEN") || t.is("ELSE") || t.is("LOOP")
		executes = t.is("EXECUTE") || (executes && (t.is("FORMAT") || t.is("(")))
	}
}

func (r *reader) call(name string, l lexer) {
	if !keywords[name] && !harmless[name] {
		r.Calls.Add(name)
	}
	if name != "set_config" {
		return
	}
	c, setting := configOf(l), Computed
	if c.Name.Constant != nil && !strings.Contains(*c.Name.Constant, "%") {
		setting = strings.ToLower(*c.Name.Constant)
	}
	if c.Local.Constant == nil || IsTrue(*c.Local.Constant) {
		r.Local.Add(setting)
	}
	if c.Local.Constant == nil || !IsTrue(*c.Local.Constant) {
		r.Session.Add(setting)
	}
}

var truths = set("t true y yes on 1")

// IsTrue reports whether the server reads a text as true.
func IsTrue(value string) bool { return truths[strings.ToLower(value)] }

func (r *reader) setting(verb string, l lexer) {
	st := Statement{Verb: verb}
	st.setting(l)
	if strings.Contains(st.Name, "%") || strings.HasSuffix(st.Name, ".") {
		st.Name = Computed
	}
	switch st.Kind {
	case Set:
		r.Session.Add(st.Name)
	case SetLocal:
		r.Local.Add(st.Name)
	}
}

func (r *reader) createTable(l lexer, temporary bool) {
	r.endTable()
	l.take("IF", "NOT", "EXISTS")
	if !l.take("PG_TEMP", ".") && !temporary {
		return
	}
	r.table, r.fate = Computed, Kept
	name, next := l.next(), l.next()
	if name.isName() && (next.is("(") || next.kind == word) {
		r.table = name.shortName()
	}
}

func (r *reader) onCommit(l lexer) {
	var fate Fate
	switch next := l.next(); {
	case next.is("DROP"):
		fate = Dropped
	case next.is("DELETE"):
		fate = Emptied
	case next.kind == word: // PRESERVE, or the prose of a message
		return
	default:
		fate = Kept | Emptied | Dropped
	}
	if r.fate == 0 { // the statement is put together in several steps
		r.addTable(r.table, Kept|fate)
		return
	}
	r.fate = fate
}

func (r *reader) endTable() {
	if r.fate != 0 {
		r.addTable(r.table, r.fate)
	}
	r.fate = 0
}
