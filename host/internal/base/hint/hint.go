// Package hint writes the commands that errors and notes suggest. People paste them into their shell, and their
// arguments may come from a producer. So each argument must arrive as one word, and never as a flag or as shell code.
//
// The dashboard has the rules for a POSIX shell in the function command of host/admin/page/base.js.
package hint

import (
	"slices"
	"strings"
)

// Line is a command line.
type Line struct {
	words       string
	args, flags []string
}

// Command begins a line. words is fixed text, such as "guesthand dead drop". args may be any text.
func Command(words string, args ...string) Line { return Line{words: words, args: args} }

// With adds a flag with its value. name is fixed text, such as "--id".
func (l Line) With(name, value string) Line {
	between := " "
	if looksLikeFlag(value) {
		between = "="
	}
	l.flags = append(slices.Clip(l.flags), name+between+Quote(value))
	return l
}

// String returns the line. If an argument begins with a dash, the flags and "--" come before the arguments.
func (l Line) String() string {
	args := make([]string, len(l.args))
	for i, a := range l.args {
		args[i] = Quote(a)
	}
	if slices.ContainsFunc(l.args, looksLikeFlag) {
		return strings.Join(slices.Concat([]string{l.words}, l.flags, []string{"--"}, args), " ")
	}
	return strings.Join(slices.Concat([]string{l.words}, args, l.flags), " ")
}

func looksLikeFlag(s string) bool { return strings.HasPrefix(s, "-") }

// Quote returns text as one word of the user's shell.
func Quote(text string) string { return UsersShell().Quote(text) }
