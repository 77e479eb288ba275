// Package statement parses as much of PostgreSQL's SQL as a connection pooler must know: where a statement ends,
// whether it begins or ends a transaction, and what state it leaves in the server's session.
//
// The host sends each statement in a Parse message of its own, and the server refuses a Parse message with two
// statements. So a statement's effect on the transaction follows from its first words alone, even if Split makes a
// mistake.
package statement

import (
	"slices"
	"strconv"
	"strings"
)

// Kind classifies a statement by what a connection pooler must do about it.
type Kind int

// The kinds of statements.
const (
	Plain Kind = iota
	Empty
	Begin
	Commit
	Rollback
	SetTransaction
	SetCharacteristics // SET SESSION CHARACTERISTICS, which applies to all later transactions
	Savepoint
	Release
	RollbackTo
	Set // SET or RESET of a session setting
	SetLocal
	CopyIn // COPY FROM STDIN
	Deallocate
	DiscardAll
	Listen
	TwoPhase
	Garbled // begins like BEGIN, COMMIT or ROLLBACK, but is not valid
)

// Level is an isolation level.
type Level int

// The levels, weakest first.
const (
	Unnamed Level = iota
	ReadCommitted
	RepeatableRead
	Serializable
)

// Levels has the name of each Level.
var Levels = [...]string{"", "read committed", "repeatable read", "serializable"}

// Statement is what is known of one statement.
type Statement struct {
	Text string
	Kind Kind
	Verb string // the statement's first word, in upper case
	Name string // the savepoint, setting or prepared statement that it names; "" for ALL

	Isolation Level
	ReadOnly  bool
	Chain     bool // true if it has AND CHAIN

	Params  int  // the highest number of a parameter
	Reads   bool // true if it certainly changes and locks nothing
	Returns bool // true if it has RETURNING
	Binary  bool // true if it is a COPY in binary format

	// Stays is true if the statement may leave state in the server's session. Locks is true if that state is an
	// advisory lock.
	Stays, Locks bool
	// Selects is true if the statement changes and locks nothing, except through the functions in Calls.
	Selects bool
	// Calls has the names that stand before an opening parenthesis, and so may be called functions. It leaves out
	// keywords, and common functions that change nothing.
	Calls []string
	// Temporary is true if the statement creates a temporary table.
	Temporary bool
	// Resets is true if the statement returns a setting to its default.
	Resets bool
	// Value is the value of a SET statement, if that value is a single string constant.
	Value   string
	Configs []Config
	// Conditional is true if the statement has FROM, WHERE or CASE, so that its functions may be called any number of
	// times.
	Conditional bool

	shape string // the cached result of Shape; "" unless the statement comes from Recall
}

// Config is a call of set_config.
type Config struct{ Name, Value, Local Argument }

// Argument is a constant or a parameter, or neither if it is computed.
type Argument struct {
	Constant *string
	Param    int
}

// maxParams is the most parameters that the protocol allows for one statement.
const maxParams = 1<<16 - 1

// Parse analyses the text of a single statement.
func Parse(s string) *Statement {
	st := &Statement{Text: s}
	l := lexer{s}
	if l.atEnd() {
		st.Kind = Empty
		return st
	}
	all := l
	for l.take("(") {
	}
	if t := l.next(); t.kind == word && len(t.text) <= maxName {
		st.Verb = strings.ToUpper(t.text)
	}
	st.classify(l)
	st.search(all)
	return st
}

// classify sets the statement's kind from its first word and the words after it, which l holds.
func (st *Statement) classify(l lexer) {
	switch st.Verb {
	case "SELECT", "WITH", "VALUES", "TABLE", "SHOW":
		st.Reads = true
		st.Selects = true
	case "FETCH", "MOVE", "CLOSE":
		st.Selects = true
	case "DECLARE":
		st.Selects = true
		st.Stays = true
	case "CREATE":
		_ = l.take("LOCAL") || l.take("GLOBAL")
		st.Temporary = l.take("TEMP", "TABLE") || l.take("TEMPORARY", "TABLE") || l.take("TABLE", "PG_TEMP") ||
			l.take("TABLE", "IF", "NOT", "EXISTS", "PG_TEMP")
	case "BEGIN", "START":
		_ = l.take("WORK") || l.take("TRANSACTION")
		st.Kind = st.modes(l, Begin, Garbled)
	case "COMMIT", "END":
		st.Kind = st.ending(l, Commit)
	case "ROLLBACK", "ABORT":
		st.Kind = st.ending(l, Rollback)
	case "SAVEPOINT":
		st.Kind = Savepoint
		st.Name = l.next().name()
	case "RELEASE":
		st.Kind = Release
		st.Name = savepoint(l)
	case "SET", "RESET":
		st.setting(l)
	case "DEALLOCATE":
		if l.take("PREPARE"); !l.take("ALL") {
			st.Name = l.next().name()
		}
		st.Kind = Deallocate
	case "DISCARD":
		if l.take("ALL") {
			st.Kind = DiscardAll
		}
	case "PREPARE":
		st.Stays = true
		if l.take("TRANSACTION") && !l.take("AS") && !l.take("(") {
			st.Kind = TwoPhase
		}
	case "LISTEN":
		st.Kind = Listen
	case "DO", "CALL", "LOAD":
		st.Stays = true
	}
}

// modes reads the modes of a transaction, such as its isolation level, and returns kind. It returns other if the text
// has anything but modes.
func (st *Statement) modes(l lexer, kind, other Kind) Kind {
	for !l.atEnd() {
		switch {
		case l.take("ISOLATION", "LEVEL", "SERIALIZABLE"):
			st.Isolation = Serializable
		case l.take("ISOLATION", "LEVEL", "REPEATABLE", "READ"):
			st.Isolation = RepeatableRead
		case l.take("ISOLATION", "LEVEL", "READ", "COMMITTED"), l.take("ISOLATION", "LEVEL", "READ", "UNCOMMITTED"):
			st.Isolation = ReadCommitted
		case l.take("READ", "ONLY"):
			st.ReadOnly = true
		case l.take("READ", "WRITE"):
			st.ReadOnly = false
		case l.take("DEFERRABLE"), l.take("NOT", "DEFERRABLE"), l.take(","):
		default:
			return other
		}
	}
	return kind
}

func (st *Statement) ending(l lexer, kind Kind) Kind {
	if l.take("PREPARED") {
		return TwoPhase
	}
	_ = l.take("WORK") || l.take("TRANSACTION")
	if st.Verb == "ROLLBACK" && l.take("TO") {
		st.Name = savepoint(l)
		return RollbackTo
	}
	st.Chain = l.take("AND", "CHAIN")
	if !st.Chain {
		l.take("AND", "NO", "CHAIN")
	}
	if !l.atEnd() {
		return Garbled
	}
	return kind
}

func savepoint(l lexer) string {
	t := l.next()
	if t.is("SAVEPOINT") && l.peek().isName() {
		t = l.next()
	}
	return t.name()
}

func (st *Statement) setting(l lexer) {
	if l.take("SESSION", "CHARACTERISTICS", "AS", "TRANSACTION") {
		st.Kind = st.modes(l, SetCharacteristics, Plain)
		st.Stays = true
		return
	}
	st.Kind = Set
	if scope := l; !scope.take("SESSION", "AUTHORIZATION") && !l.takeAlone("SESSION") && l.takeAlone("LOCAL") {
		st.Kind = SetLocal
	}
	switch {
	case st.Verb == "SET" && l.takeAlone("TRANSACTION"):
		st.Kind = st.modes(l, SetTransaction, Plain)
	case l.takeAlone("CONSTRAINTS"):
		st.Kind = Plain
	case l.take("ALL"):
	case l.take("TIME", "ZONE"):
		st.Name = "timezone"
		st.Resets = l.take("LOCAL")
	case l.take("SESSION", "AUTHORIZATION"):
		st.Name = "session_authorization"
	case l.takeAlone("SCHEMA"):
		st.Name = "search_path"
	default:
		name := []string{l.next().name()}
		for l.take(".") {
			name = append(name, l.next().name())
		}
		st.Name = strings.ToLower(strings.Join(name, "."))
	}
	_ = l.take("TO") || l.take("=")
	st.Resets = st.Resets || st.Verb == "RESET" || l.take("DEFAULT")
	if value, exact := l.peek().constant(); exact && l.next().kind == text && l.atEnd() {
		st.Value = value
	}
	st.Stays = st.Kind == Set
}

// search scans all tokens of the statement for parameters, function calls, and keywords that show a write.
func (st *Statement) search(l lexer) {
	var last, schema token // schema is the token before the latest dot
	query := l
	calls := false
	copies := st.Verb == "COPY" && !query.take("COPY", "(") // true for a COPY of a table, as opposed to a COPY of a query's rows
	for t := l.next(); t.kind != end; last, t = t, l.next() {
		switch {
		case t.kind == parameter:
			st.Params = max(st.Params, t.param())
		case t.is("."):
			schema = last
		case t.is("(") && last.isName():
			name := last.name()
			if st.call(name, l); !keywords[name] && !harmless[name] || schema.isName() && schema.name() != "pg_catalog" {
				st.Reads = false
				calls = calls || name != "set_config"
				st.addCall(last.shortName())
			}
		case t.kind != word:
		case t.is("INSERT"), t.is("UPDATE"), t.is("DELETE"), t.is("MERGE"), t.is("INTO"), t.is("SHARE"):
			st.Reads = false
			st.Selects = false
		case t.is("RETURNING"):
			st.Returns = true
		case t.is("FROM"), t.is("WHERE"), t.is("CASE"):
			st.Conditional = true
		case t.is("TEMP"), t.is("TEMPORARY"), t.is("PG_TEMP"):
			st.Stays = true
		case copies && last.is("FROM") && (t.is("STDIN") || t.is("STDOUT")):
			st.Kind = CopyIn
		}
		if !t.is(".") && !last.is(".") {
			schema = token{}
		}
		if st.Verb == "COPY" {
			st.Binary = st.Binary || t.is("BINARY") || last.is("FORMAT") && strings.EqualFold(t.text, "'binary'")
		}
	}
	// A SELECT that only calls a function does so for a side effect, which may well be a session setting.
	st.Stays = st.Stays || calls && st.Verb == "SELECT" && !st.Conditional
}

// maxCalls bounds Statement.Calls. No statement that people or libraries write calls that many different functions.
const maxCalls = 256

func (st *Statement) addCall(name string) {
	switch {
	case slices.Contains(st.Calls, name):
	case len(st.Calls) < maxCalls:
		st.Calls = append(st.Calls, name)
	default:
		st.Selects = false
	}
}

// Advisory reports whether the statement calls a function for advisory locks.
func (st *Statement) Advisory() bool { return slices.ContainsFunc(st.Calls, isAdvisory) }

// AsksSequence reports whether the statement uses currval or lastval to read a value that an earlier statement has
// taken from a sequence.
func (st *Statement) AsksSequence() bool {
	return (slices.Contains(st.Calls, "currval") || slices.Contains(st.Calls, "lastval")) && !slices.Contains(st.Calls, "nextval")
}

// param returns the number of a parameter, or 0 if there can be no such parameter.
func (t token) param() int {
	if n, err := strconv.Atoi(t.text[1:]); err == nil && n <= maxParams {
		return n
	}
	return 0
}

// call records a call of a function that takes an advisory lock, or of set_config. l is positioned after the opening
// parenthesis.
func (st *Statement) call(name string, l lexer) {
	switch name {
	case "pg_advisory_lock", "pg_advisory_lock_shared", "pg_try_advisory_lock", "pg_try_advisory_lock_shared":
		st.Stays = true
		st.Locks = true
	case "set_config":
		if st.Verb != "CREATE" && len(st.Configs) < maxConfigs {
			st.Configs = append(st.Configs, configOf(l))
		}
	}
}

// configOf reads the arguments of set_config.
func configOf(l lexer) Config {
	l.rest = l.rest[:min(len(l.rest), maxArguments)]
	return Config{argument(&l), argument(&l), argument(&l)}
}

// maxConfigs is how many calls of set_config are parsed in one statement, and maxArguments how many bytes of each
// call's arguments. Without these bounds, nested calls would take quadratic time.
const (
	maxConfigs   = 100
	maxArguments = 16 << 10
)

// argument reads one argument of a function call, and the comma or parenthesis after it.
func argument(l *lexer) (a Argument) {
	first := l.next()
	switch {
	case first.kind == parameter:
		a.Param = first.param()
	case first.isValue(), first.is("TRUE"), first.is("FALSE"):
		if value, exact := first.constant(); exact {
			a.Constant = &value
		}
	}
	for l.take("::", "TEXT") || l.take("::", "VARCHAR") || l.take("::", "BOOL") || l.take("::", "BOOLEAN") {
	}
	if l.take(",") || l.take(")") {
		return a
	}
	for t, depth := first, 0; t.kind != end && (depth > 0 || !t.is(",") && !t.is(")")); t = l.next() {
		if t.is("(") {
			depth++
		} else if t.is(")") {
			depth--
		}
	}
	return Argument{}
}

// keywords are the words that may stand before a parenthesis without being the name of a function.
var keywords = set(`all and any array as between by case conflict distinct else except exists filter from group having in intersect
	join key lateral like limit materialized not offset on or over references returning select set some then union using values when where with`)

// harmless are common functions and types that change nothing.
var harmless = set(`abs age array_agg array_length avg bool_and bool_or cast ceil char clock_timestamp coalesce concat concat_ws count
	current_database current_schema current_setting date_part date_trunc decimal extract floor format gen_random_uuid
	generate_series greatest json_agg json_build_array json_build_object jsonb_agg jsonb_build_object least left length
	lower max md5 min now nullif numeric random rank replace right round row row_number row_to_json split_part string_agg
	substring sum timestamp to_char to_json to_jsonb to_timestamp trim unnest upper varchar version`)

func set(words string) map[string]bool {
	all := map[string]bool{}
	for w := range strings.FieldsSeq(words) {
		all[w] = true
	}
	return all
}
