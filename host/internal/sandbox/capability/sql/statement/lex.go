package statement

import "strings"

type tokenKind byte

const (
	end tokenKind = iota
	word
	quoted // a name in double quotes
	text   // a string constant, in single quotes or dollar quotes
	number
	parameter
	symbol
)

// token is a part of a statement, as it is written.
type token struct {
	kind tokenKind
	text string
}

// is reports whether the token is the symbol or the word s, ignoring case. s must be in upper case.
func (t token) is(s string) bool {
	return len(t.text) == len(s) && (t.kind == word || t.kind == symbol) && strings.EqualFold(t.text, s)
}

func (t token) isName() bool  { return t.kind == word || t.kind == quoted }
func (t token) isValue() bool { return t.kind == text || t.kind == number || t.kind == parameter }

// name returns the identifier that a word or a quoted name stands for: a word in lower case, and a quoted name without
// its quotes.
func (t token) name() string {
	if t.kind != quoted {
		return strings.ToLower(t.text)
	}
	_, inside, _ := strings.Cut(t.text, `"`)
	return strings.ReplaceAll(strings.TrimSuffix(inside, `"`), `""`, `"`)
}

// constant returns the value of a string constant or a number. exact is false if the constant has escapes or a prefix
// that this method does not decode.
func (t token) constant() (value string, exact bool) {
	if t.kind != text {
		return t.text, true
	}
	if t.text[0] == '$' {
		tag := dollarTag(t.text)
		return strings.TrimSuffix(t.text[len(tag):], tag), true
	}
	prefix, inside, _ := strings.Cut(t.text, "'")
	inside = strings.ReplaceAll(strings.TrimSuffix(inside, "'"), "''", "'")
	if !strings.EqualFold(prefix, "E") {
		return inside, prefix == ""
	}
	return strings.ReplaceAll(inside, `\\`, `\`), !strings.Contains(strings.ReplaceAll(inside, `\\`, ""), `\`)
}

// lexer splits SQL into tokens, and holds the text that is not read yet. It follows "Lexical Structure" in PostgreSQL's
// manual. It tolerates invalid input, because the server reports such errors. To look ahead, read from a copy of the
// lexer.
type lexer struct{ rest string }

func (l *lexer) next() token {
	l.skipSpace()
	kind, n := scan(l.rest)
	t := token{kind, l.rest[:n]}
	l.rest = l.rest[n:]
	return t
}

func (l lexer) peek() token { return l.next() }

// take consumes the given words and symbols if they all come next, in this order, and reports whether it did.
func (l *lexer) take(words ...string) bool {
	ahead := *l
	for _, w := range words {
		if !ahead.next().is(w) {
			return false
		}
	}
	*l = ahead
	return true
}

// takeAlone is like take for a single word, but does not match if a dot follows, as in a qualified name.
func (l *lexer) takeAlone(word string) bool {
	ahead := *l
	return !ahead.take(word, ".") && l.take(word)
}

// atEnd skips semicolons, and reports whether the text ends there.
func (l *lexer) atEnd() bool {
	for l.take(";") {
	}
	return l.peek().kind == end
}

func (l *lexer) skipSpace() {
	for {
		l.rest = strings.TrimLeft(l.rest, " \t\n\r\f\v")
		switch {
		case strings.HasPrefix(l.rest, "--"):
			l.rest = l.rest[span(l.rest, 0, func(c byte) bool { return c != '\n' && c != '\r' }):]
		case strings.HasPrefix(l.rest, "/*"):
			n := comment(l.rest)
			if n < 0 {
				return
			}
			l.rest = l.rest[n:]
		default:
			return
		}
	}
}

// comment returns the length of a block comment, or -1 if it has no end. Such comments nest.
func comment(s string) int {
	for i, depth := 0, 0; i+1 < len(s); i++ {
		switch s[i : i+2] {
		case "/*":
			depth = depth + 1
			i = i + 1
		case "*/":
			depth = depth - 1
			i = i + 1
			if depth == 0 {
				return i + 1
			}
		}
	}
	return -1
}

// scan returns the kind and the length of the token with which s begins.
func scan(s string) (tokenKind, int) {
	if s == "" {
		return end, 0
	}
	switch c := s[0]; {
	case strings.HasPrefix(s, "/*"): // A block comment without an end, which skipSpace has left.
		return symbol, len(s)
	case c == '\'':
		return text, closing(s, 0, false)
	case c == '"':
		return quoted, closing(s, 0, false)
	case isLetter(c):
		return scanWord(s)
	case isDigit(c), c == '.' && len(s) > 1 && isDigit(s[1]):
		return number, scanNumber(s)
	case c == '$':
		return scanDollar(s)
	case strings.HasPrefix(s, "::"):
		return symbol, 2
	case isOperator(c):
		return symbol, scanOperator(s)
	}
	return symbol, 1
}

func scanWord(s string) (tokenKind, int) {
	n := span(s, 0, func(c byte) bool { return isLetter(c) || isDigit(c) || c == '$' })
	switch first := s[0] | 0x20; {
	case n > 1:
	case strings.HasPrefix(s[1:], "'") && strings.IndexByte("ebxn", first) >= 0:
		return text, closing(s, 1, first == 'e')
	case first == 'u' && strings.HasPrefix(s[1:], "&'"):
		return text, closing(s, 2, false)
	case first == 'u' && strings.HasPrefix(s[1:], `&"`):
		return quoted, closing(s, 2, false)
	}
	return word, n
}

func scanNumber(s string) int {
	digits := func(c byte) bool { return isDigit(c) || c == '_' }
	n := span(s, 0, digits)
	if n < len(s) && s[n] == '.' {
		n = span(s, n+1, digits)
	}
	if n+2 < len(s) && s[n]|0x20 == 'e' && (s[n+1] == '+' || s[n+1] == '-') && isDigit(s[n+2]) {
		n += 2
	}
	return span(s, n, func(c byte) bool { return isLetter(c) || isDigit(c) })
}

func scanDollar(s string) (tokenKind, int) {
	if n := span(s, 1, isDigit); n > 1 {
		return parameter, n
	}
	tag := dollarTag(s)
	if tag == "" {
		return symbol, 1
	}
	if i := strings.Index(s[len(tag):], tag); i >= 0 {
		return text, i + 2*len(tag)
	}
	return text, len(s)
}

// dollarTag returns the $tag$ with which s begins, or "".
func dollarTag(s string) string {
	n := span(s, 1, func(c byte) bool { return isLetter(c) || isDigit(c) })
	if n == len(s) || s[n] != '$' {
		return ""
	}
	return s[:n+1]
}

// maxName is the length of the longest identifier in PostgreSQL, in bytes.
const maxName = 63

// scanOperator returns the length of the operator with which s begins. As in PostgreSQL, a trailing + or - is usually
// not a part of the operator, so that a=-1 has the same tokens as a = -1.
func scanOperator(s string) int {
	n := 1
	for n < min(len(s), maxName) && isOperator(s[n]) && !strings.HasPrefix(s[n:], "--") && !strings.HasPrefix(s[n:], "/*") {
		n++
	}
	if strings.ContainsAny(s[:n], "~!@#%^&|`?") {
		return n
	}
	return max(1, len(strings.TrimRight(s[:n], "+-")))
}

// closing returns the index after the quote that closes the quote at s[i].
func closing(s string, i int, backslashes bool) int {
	quote := s[i]
	for i++; i < len(s); i++ {
		switch {
		case s[i] == '\\' && backslashes:
			i++
		case s[i] != quote:
		case i+1 < len(s) && s[i+1] == quote:
			i++
		default:
			return i + 1
		}
	}
	return len(s)
}

func span(s string, i int, has func(byte) bool) int {
	for i < len(s) && has(s[i]) {
		i++
	}
	return i
}

func isDigit(c byte) bool    { return '0' <= c && c <= '9' }
func isLetter(c byte) bool   { return 'a' <= c|0x20 && c|0x20 <= 'z' || c == '_' || c >= 0x80 }
func isOperator(c byte) bool { return strings.IndexByte("+-*/<>=~!@#%^&|`?", c) >= 0 }

// Split returns the statements of a text, without the empty ones. ok is false if the text has more statements than the
// limit maximum.
func Split(s string, maximum int) (all []string, ok bool) {
	l := lexer{s}
	from := 0
	var first, last token
	depth := 0 // the depth of parentheses; body is the depth of BEGIN ATOMIC and CASE in a function's body
	body := 0
	for {
		t := l.next()
		switch {
		case t.kind == end, t.is(";") && depth <= 0 && body == 0:
			to := len(s) - len(l.rest)
			if first.kind != end {
				all = append(all, s[from:to-len(t.text)])
				if len(all) > maximum {
					return nil, false
				}
			}
			if t.kind == end {
				return all, true
			}
			from = to
			first = token{}
			last = token{}
			depth = 0
			continue
		case t.is("("):
			depth++
		case t.is(")"):
			depth--
		case t.is("ATOMIC") && last.is("BEGIN") && first.is("CREATE"), t.is("CASE") && body > 0:
			body++
		case t.is("END") && body > 0:
			body--
		}
		last = t
		if first.kind == end {
			first = t
		}
	}
}
