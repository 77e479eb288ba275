package tape

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// A Go guest reads its whole environment when it starts, so the host cannot tell which settings the handler uses. If
// all of them counted as read, any change would send every unfinished message back to its earlier version. So a run
// gets the current environment, which the journal records. Only a run that diverges from the earlier runs is repeated
// with their environment.

// EnvironmentName is the key under which Settings holds the whole environment. Journals store this name.
const EnvironmentName = "=environment"

// IsVariable reports whether a name and its value can be an environment variable. The value must be UTF-8, or Rust
// guests would panic.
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
		t.settings.noteEnvironment(&block)
	}
	return strings.FieldsFunc(block, func(r rune) bool { return r == 0 })
}

func (s *settingsRead) noteEnvironment(block *string) {
	if kept := s.kept[EnvironmentName]; kept != nil && *kept != *block {
		delete(s.kept, EnvironmentName)
	}
	s.read(EnvironmentName, block)
}
