package tape

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// Go reads its whole environment when it starts, so the host cannot tell which settings a handler uses. If all of them
// counted as read, any change would send every message back to its earlier version. So a run gets the current
// environment, and notes it. Only a run that leaves the path of the earlier ones is repeated with theirs.

// EnvironmentName is the name of the whole environment among Settings. Journals store it.
const EnvironmentName = "=environment"

// IsVariable reports whether an environment can hold a name and its value. Rust panics at one that is not UTF-8.
func IsVariable(name, value string) bool {
	return name != "" && !strings.ContainsAny(name, "=\x00") && !strings.Contains(value, "\x00") && utf8.ValidString(value)
}

// Environment returns the handler's values as NAME=VALUE, sorted by name. t may be nil.
func (t *Tape) Environment(values map[string]string) []string {
	block, earlier := values[EnvironmentName]
	if !earlier {
		var b strings.Builder
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if IsVariable(name, values[name]) {
				b.WriteString(name + "=" + values[name] + "\x00")
			}
		}
		block = b.String()
	}
	if t != nil && (t.still || t.durable != nil) {
		t.noteEnvironment(&block)
	}
	return strings.FieldsFunc(block, func(r rune) bool { return r == 0 })
}

func (t *Tape) noteEnvironment(block *string) {
	if t.durable != nil {
		if kept := t.kept[EnvironmentName]; kept != nil && *kept != *block {
			delete(t.kept, EnvironmentName)
		}
	}
	t.setting(EnvironmentName, block)
}
