package causes

import (
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// A statement of a report keeps the names of fields, even where the line of a simple error would lose them.

var (
	// namedField is a name in quotes, or a path after an arrow, where validators put fields, and not values.
	namedField = lazy.Regexp(`"([\pL_$][\w$.\[\]-]*)" (?:must|is required|is not allowed)|` +
		`'([\w$-]+)' is a required property|required property '([\w$-]+)'|(?:schema|instance)((?:\['?[\w$-]+'?\])+)|→ at \S+`)
	// aside is text in parentheses, where the later lines of an error often have values.
	aside = lazy.Regexp(`\([^()]*\)`)
	// fieldPart is a part of the path to a field, and numberedField one that is still a name, such as line2.
	fieldPart     = lazy.Regexp(`[\pL\pN_$@-]+`)
	numberedField = lazy.Regexp(`^[\pL_$-]+\d{0,2}$`)
	// counted is a heading that counts the errors below it.
	counted = lazy.Regexp(`(` + gap + ` (?:\pL+ )?(?:error|issue|problem|exception))s\b`)
)

// patternOf returns what a statement has in common with others of the same cause.
func patternOf(text string, isHeading bool) string {
	if !isHeading {
		text = aside.ReplaceAllLiteralString(text, "("+gap+")")
	}
	var b strings.Builder
	last := 0
	for _, at := range namedField.FindAllStringIndex(text, -1) {
		b.WriteString(common(text[last:at[0]]))
		b.WriteString(fieldPattern(text[at[0]:at[1]]))
		last = at[1]
	}
	b.WriteString(common(text[last:]))
	return counted.ReplaceAllString(b.String(), "$1")
}

// fieldPattern takes the indexes and ids out of the path to a field.
func fieldPattern(path string) string {
	return fieldPart.ReplaceAllStringFunc(path, func(part string) string {
		if numberedField.MatchString(part) {
			return part
		}
		return gap
	})
}
