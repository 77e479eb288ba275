package causes

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// block is a part of an error in brackets: JSON, or an object as JavaScript or Python print it. A parser of JSON would not do,
// also because the end of a long error is missing.
type block struct {
	text    string
	entries []statement // the errors that it lists; none if it has only data
}

// The keys under which validators and APIs describe an error.
var (
	fieldKeys   = []string{"path", "loc", "instancePath", "dataPath", "field", "property", "param", "pointer"}
	messageKeys = []string{"message", "msg", "detail", "error_description", "error", "reason"} // the best first
	ruleKeys    = []string{"code", "keyword", "rule", "type"}
)

const (
	// maxLiteral is the length of the longest block of data that stays in its line, in bytes: "[Errno 2]".
	maxLiteral = 40
	// maxDepth is how deep a list of messages may be nested. It bounds the work for each list.
	maxDepth = 16
)

// brief returns what a line shows of a block without entries.
func (b block) brief(inHeading bool) string {
	first, _, spansLines := strings.Cut(b.text, "\n")
	switch {
	case !spansLines && (inHeading || len(first) <= maxLiteral):
		return first
	case inHeading && len(strings.TrimSpace(first)) > 1: // the bracket may be a part of a sentence, and never close
		return first
	case first[0] == '[':
		return "[" + gap + "]"
	}
	return "{" + gap + "}"
}

// container is an object or a list that is being read.
type container struct {
	isList bool
	name   string            // its key in the object around it
	key    string            // of the next value
	values map[string]string // of an object; the items of a list are joined with dots
	items  []string          // of a list
}

// blockReader finds the entries of a block.
type blockReader struct {
	open       []*container // the innermost last
	described  []statement  // from objects with a message
	byField    []statement  // from lists of messages under the names of their fields
	onlyErrors bool         // the block is known to have messages, and no data
}

// readBlock reads from the bracket at the start of a text to the one that closes it, or else to the end.
func readBlock(text string, onlyErrors bool) block {
	r := blockReader{onlyErrors: onlyErrors}
	rest := text
	for rest != "" {
		rest = r.next(rest)
		if len(r.open) == 0 {
			break
		}
	}
	for len(r.open) > 0 {
		r.close()
	}
	b := block{text: text[:len(text)-len(rest)], entries: r.described}
	if len(b.entries) == 0 {
		b.entries = r.byField
	}
	return b
}

// next reads one token, and returns the text after it.
func (r *blockReader) next(text string) (rest string) {
	switch text[0] {
	case '[', '{':
		c := &container{isList: text[0] == '['}
		if len(r.open) > 0 {
			c.name = r.open[len(r.open)-1].key
		}
		r.open = append(r.open, c)
	case ']', '}':
		r.close()
	case ' ', '\t', '\r', '\n', ',', ':', '(', ')':
	default:
		value, rest := cutValue(text)
		c := r.open[len(r.open)-1]
		switch {
		case c.isList:
			c.items = append(c.items, value)
		case strings.HasPrefix(rest, ":"):
			c.key = value
		case value != "null" && value != "None":
			c.set(value)
		}
		return rest
	}
	return text[1:]
}

func (c *container) set(value string) {
	if c.values == nil {
		c.values = map[string]string{}
	}
	c.values[c.key] = value
}

// first returns the value of the first of the keys that an object has.
func (c *container) first(keys []string) string {
	for _, key := range keys {
		if value := c.values[key]; value != "" {
			return value
		}
	}
	return ""
}

// cutValue returns the quoted text or the word at the start of a text.
func cutValue(text string) (value, rest string) {
	if quote := text[0]; quote == '"' || quote == '\'' {
		for i := 1; i < len(text) && text[i] != '\n'; i++ {
			if text[i] == '\\' {
				i++
			} else if text[i] == quote {
				return unquote(text[:i+1]), text[i+1:]
			}
		}
	}
	end := strings.IndexAny(text, " \t\r\n,:()[]{}")
	if end < 0 {
		return text, ""
	}
	return text[:end], text[end:]
}

func unquote(quoted string) string {
	if text, err := strconv.Unquote(quoted); err == nil {
		return text
	}
	return quoted[1 : len(quoted)-1]
}

// close ends the innermost container.
func (r *blockReader) close() {
	c := r.open[len(r.open)-1]
	r.open = r.open[:len(r.open)-1]
	switch {
	case !c.isList:
		r.addDescribed(c)
	case slices.Contains(fieldKeys, c.name) && !r.onlyErrors:
		r.open[len(r.open)-1].set(strings.Join(c.items, "."))
	case len(r.open) <= maxDepth && len(r.byField) < maxRead:
		r.addMessages(c)
	}
}

// addDescribed adds an object like {"path": ["email"], "message": "Required"}.
func (r *blockReader) addDescribed(object *container) {
	field := strings.TrimPrefix(object.first(fieldKeys), "/")
	text := object.first(messageKeys)
	if object.values["status"] != "" { // an API's error; elsewhere, a title is data
		text = cmp.Or(text, object.values["title"])
	}
	if field != "" {
		text = cmp.Or(text, object.first(ruleKeys))
	}
	if text != "" {
		r.described = append(r.described, statement{field: short(oneLine(field)), text: text})
	}
}

// addMessages adds a list like the one in {"email": ["This field is required."]}.
func (r *blockReader) addMessages(list *container) {
	var path []string
	for _, c := range append(r.open, list) {
		if c.name != "" {
			path = append(path, c.name)
		}
	}
	underErrors := len(path) > 0 && path[0] == "errors"
	if underErrors {
		path = path[1:]
	}
	messages := slices.DeleteFunc(list.items, func(text string) bool {
		isSentence := strings.Contains(text, " ") && strings.HasSuffix(text, ".")
		return !r.onlyErrors && !underErrors && !isSentence
	})
	if len(messages) == 0 {
		return
	}
	field := short(oneLine(strings.Join(path, ".")))
	for _, text := range messages {
		r.byField = append(r.byField, statement{field: field, text: text})
	}
}
