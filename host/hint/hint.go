// Package hint writes the commands that errors and notes suggest. People paste them into a POSIX shell, and their
// arguments may come from a producer. So each argument must arrive as one word, and never as a flag or as shell code.
//
// The dashboard has the same rules in the function command of host/admin/page/base.js.
package hint

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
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

const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+.,:/@"

// Quote returns text as one word of a shell. The word has only visible characters, so it survives a terminal.
func Quote(text string) string {
	switch {
	case text != "" && strings.Trim(text, plain) == "":
		return text
	case utf8.ValidString(text) && !strings.ContainsFunc(text, invisible):
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	// The word has no quote inside. So an old shell that lacks $'...' gets a wrong text, but runs nothing of it.
	var b strings.Builder
	for _, c := range []byte(text) {
		if strings.IndexByte(plain, c) >= 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, `\%03o`, c)
		}
	}
	return "$'" + b.String() + "'"
}

func invisible(r rune) bool { return !unicode.IsPrint(r) }
