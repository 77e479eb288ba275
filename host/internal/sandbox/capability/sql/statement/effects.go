package statement

import (
	"maps"
	"strings"
)

// Effects is what SQL code may do to its session, judging from its source. The source is needed because the server
// tells which temporary tables exist and which value a setting has, but not whether a commit ends them. The zero value
// has no effects.
type Effects struct {
	Calls Names // the functions that the code calls
	// Session has the settings that the code changes for the whole session, and Local those that it changes for the
	// transaction.
	Session, Local Names
	Tables         map[string]Fate // the temporary tables that the code creates, by name
}

// Computed stands for the name of a setting or a table that the code computes at run time.
const Computed = ""

// Names is a set of names.
type Names map[string]bool

// Add adds a name to the set. It stores a copy, so that the set does not keep alive the long text of which the name is
// a substring.
func (n *Names) Add(name string) {
	if *n == nil {
		*n = Names{}
	}
	name = name[:min(len(name), 4*maxName)]
	if !(*n)[name] {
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

// Fate is what a commit does with a temporary table, according to its ON COMMIT clause. If the source allows several
// outcomes, several bits are set.
type Fate int

// The values of Fate, for ON COMMIT PRESERVE ROWS, DELETE ROWS and DROP.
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

// Len returns the total number of functions, settings and tables in e.
func (e *Effects) Len() int { return len(e.Calls) + len(e.Session) + len(e.Local) + len(e.Tables) }

// Locks reports whether the code takes or releases session-level advisory locks.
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

// MaxNames bounds the size of Effects: EffectsOf stops reading once it has found more names than this.
const MaxNames = 10000

// EffectsOf returns the effects of a statement, or of the body of a function. It also reads string constants as code,
// because EXECUTE may run them.
func EffectsOf(source string) Effects {
	var r reader
	r.read(lexer{source}, true, 0)
	r.endTable()
	return r.Effects
}

// reader collects Effects.
type reader struct {
	Effects
	table string // the temporary table that was created last
	fate  Fate   // the Fate of that table; 0 once its CREATE statement has ended
}

// maxQuoting is how many levels of string constants inside string constants are read as code.
const maxQuoting = 4

// read collects the effects of the code in l. begins is true if the code's first word starts a statement.
func (r *reader) read(l lexer, begins bool, depth int) {
	var last token
	executes := false // true if a string constant at this position is run by EXECUTE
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
	c := configOf(l)
	setting := Computed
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
	r.table = Computed
	r.fate = Kept
	name := l.next()
	next := l.next()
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
	case next.kind == word: // The word is PRESERVE, or "on commit" was just ordinary text, such as in an error message.
		return
	default:
		fate = Kept | Emptied | Dropped
	}
	if r.fate == 0 {
		// The clause stands apart from its CREATE TABLE, so the code builds the statement in steps, and may or may not
		// add the clause.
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
