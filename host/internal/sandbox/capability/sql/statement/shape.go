package statement

import (
	"cmp"
	"strconv"
	"strings"
)

// Value is a constant or a parameter of a statement.
type Value struct {
	// Column is the column that the value is inserted into, assigned to or compared with. It is "" if that is not
	// obvious.
	Column   string
	Constant string
	Param    int // the number of the parameter; 0 for a constant
}

// Shape returns the statement in a normal form: without comments, with regular spaces, and with $1, $2 and so on in
// place of its values. So the shape is the same whether a driver sends parameters or writes the values into the text,
// and the shape holds no confidential data. Unless the function each is nil, Shape calls it for every value, in order.
func (st *Statement) Shape(each func(Value)) string {
	switch {
	case each == nil && st.shape != "":
		return st.shape
	case st.Kind == Commit && !st.Chain:
		return "COMMIT"
	case st.Kind == Rollback && !st.Chain:
		return "ROLLBACK"
	case st.Kind == Begin && st.Isolation == Unnamed && !st.ReadOnly:
		return "BEGIN"
	}
	var b strings.Builder
	var last token
	var columns columns
	n := 0
	for l := (lexer{st.Text}); !l.atEnd(); {
		t := l.next()
		if b.Len() > 0 && spaced(last, t) {
			b.WriteByte(' ')
		}
		last = t
		if each != nil {
			columns.see(t)
		}
		if !t.isValue() {
			b.WriteString(t.text)
			continue
		}
		n++
		b.WriteByte('$')
		b.WriteString(strconv.Itoa(n))
		if each != nil {
			each(t.value(columns.current()))
		}
	}
	return b.String()
}

func (t token) value(column string) Value {
	v := Value{Column: column}
	if t.kind == parameter {
		v.Param = t.param()
	} else {
		v.Constant, _ = t.constant()
	}
	return v
}

func spaced(last, t token) bool {
	switch {
	case last.is("("), last.is("["), last.is("."), last.is("::"), t.is(")"), t.is("]"), t.is("["), t.is(","), t.is("."), t.is("::"):
		return false
	case t.is("("):
		return last.kind != word || keywords[last.name()]
	}
	return true
}

// columns tracks the tokens of a statement, to find out which column each value belongs to.
type columns struct {
	last     token
	depth    int
	list     []string // the names inside the latest parentheses
	inserted []string // the column list before VALUES, as long as the rows of VALUES are being read
	level    int      // the depth of parentheses at which VALUES stands
	nth      int      // the index of the current value in its row
	named    string   // the latest name, if nothing but a cast or NOT has followed it
	compared string   // the name before the latest operator
}

func (c *columns) see(t token) {
	name := ""
	switch {
	case t.is("VALUES") && c.last.is(")"):
		c.inserted = c.list
		c.level = c.depth
	case t.is("("), t.is("["):
		if c.depth++; c.depth == c.level+1 {
			c.nth = 0
		}
		c.list = nil
	case t.is(")"), t.is("]"):
		c.depth--
	case t.is(","):
		if c.depth == c.level+1 {
			c.nth++
		}
	case t.kind == symbol && isOperator(t.text[0]), t.is("IN"), t.is("LIKE"), t.is("ILIKE"):
		c.compared = cmp.Or(c.named, c.compared)
	case t.is("::"), t.is("NOT"), t.isName() && c.last.is("::"):
		c.last = t
		return
	case t.isName() && !t.is("ANY") && !t.is("ARRAY"):
		name = t.shortName()
		c.compared = ""
		if c.depth <= c.level {
			c.inserted = nil
		}
		if len(c.list) < maxColumns {
			c.list = append(c.list, name)
		}
	}
	c.last = t
	c.named = name
}

// shortName is like name, but truncates the identifier to maxName bytes, as the server does.
func (t token) shortName() string {
	name := t.name()
	return strings.ToValidUTF8(name[:min(len(name), maxName)], "")
}

// maxColumns is the most columns that a PostgreSQL table can have.
const maxColumns = 1600

func (c *columns) current() string {
	if c.nth < len(c.inserted) {
		return c.inserted[c.nth]
	}
	return c.compared
}

// Names returns the words of a statement that could be names of columns, each once. It leaves out the first word and
// common keywords.
func (st *Statement) Names() (all []string) {
	seen := map[string]bool{}
	l := lexer{st.Text}
	l.next()
	for t := l.next(); t.kind != end && len(all) < maxColumns; t = l.next() {
		if !t.isName() {
			continue
		}
		if name := t.shortName(); !seen[name] && (t.kind == quoted || !keywords[name] || name == "key") {
			all = append(all, name)
			seen[name] = true
		}
	}
	return all
}
