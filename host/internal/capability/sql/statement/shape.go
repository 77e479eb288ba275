package statement

import (
	"cmp"
	"strconv"
	"strings"
)

// Value is a constant or a parameter of a statement.
type Value struct {
	// Column is the one that the value is inserted into, assigned to or compared with; "" if that is not obvious.
	Column   string
	Constant string
	Param    int // 0 for a constant
}

// Shape returns a statement without comments, with regular spaces, and with $1, $2 and so on in place of its values. So it
// does not matter whether a driver sends parameters or writes them into the text, and the shape is not confidential.
// each gets the values in their order, and may be nil.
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
		if last = t; each != nil {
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

// columns follows the tokens of a statement, and knows which column a value is for.
type columns struct {
	last     token
	depth    int
	list     []string // the names in the latest brackets
	inserted []string // the list before VALUES, while its rows last
	level    int      // the depth of VALUES
	nth      int      // value of the row
	named    string   // the latest name, if no more than a cast or NOT has followed
	compared string   // that before the latest operator
}

func (c *columns) see(t token) {
	name := ""
	switch {
	case t.is("VALUES") && c.last.is(")"):
		c.inserted, c.level = c.list, c.depth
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
		if c.compared = ""; c.depth <= c.level {
			c.inserted = nil
		}
		if len(c.list) < maxColumns {
			c.list = append(c.list, name)
		}
	}
	c.last, c.named = t, name
}

// shortName is name, cut as the server cuts it.
func (t token) shortName() string {
	name := t.name()
	return strings.ToValidUTF8(name[:min(len(name), maxName)], "")
}

// maxColumns is the most that a table can have.
const maxColumns = 1600

func (c *columns) current() string {
	if c.nth < len(c.inserted) {
		return c.inserted[c.nth]
	}
	return c.compared
}

// Names returns the names in a statement, and its rarer words, each once.
func (st *Statement) Names() (all []string) {
	seen := map[string]bool{}
	l := lexer{st.Text}
	l.next()
	for t := l.next(); t.kind != end && len(all) < maxColumns; t = l.next() {
		if !t.isName() {
			continue
		}
		if name := t.shortName(); !seen[name] && (t.kind == quoted || !keywords[name] || name == "key") {
			all, seen[name] = append(all, name), true
		}
	}
	return all
}
