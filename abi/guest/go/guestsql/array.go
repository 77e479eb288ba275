package guestsql

import "bytes"

// element is a part of an array: a field without its quotes, or an array with one dimension less.
type element struct {
	field []byte // nil for NULL
	array bool
}

// splitArray splits an array as the server prints it, such as {1,NULL,"a \"b\""}.
func splitArray(text []byte) (elements []element, ok bool) {
	if bytes.HasPrefix(text, []byte("[")) { // [0:2]={1,2,3}, if the first index is not 1
		_, text, _ = bytes.Cut(text, []byte("="))
	}
	if len(text) < 2 || text[0] != '{' || text[len(text)-1] != '}' {
		return nil, false
	}
	for rest := text[1 : len(text)-1]; len(rest) > 0; {
		end := elementEnd(rest)
		elements = append(elements, newElement(rest[:end:end]))
		rest = rest[min(end+1, len(rest)):]
	}
	return elements, true
}

// elementEnd returns the place of the first comma outside of quotes and braces, or the length.
func elementEnd(text []byte) int {
	depth, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{':
			depth++
		case c == '}':
			depth--
		case c == ',' && depth == 0:
			return i
		}
	}
	return len(text)
}

func newElement(text []byte) element {
	if string(text) == "NULL" {
		return element{}
	}
	if !bytes.HasPrefix(text, []byte(`"`)) {
		return element{field: text, array: bytes.HasPrefix(text, []byte("{"))}
	}
	field := make([]byte, 0, len(text))
	for i := 1; i < len(text)-1; i++ {
		if text[i] == '\\' {
			i++
		}
		field = append(field, text[i])
	}
	return element{field: field}
}
