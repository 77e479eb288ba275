package drivers

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

const shellPlain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+.,:/@"

// ShellWord returns text as one word of a POSIX shell, for a command that an error suggests. The word has only visible
// characters, so it survives a terminal.
func ShellWord(text string) string {
	switch {
	case text != "" && strings.Trim(text, shellPlain) == "":
		return text
	case utf8.ValidString(text) && !strings.ContainsFunc(text, invisible):
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	// The word has no quote inside. So an old shell that lacks $'...' gets a wrong text, but runs nothing of it.
	var b strings.Builder
	for _, c := range []byte(text) {
		if strings.IndexByte(shellPlain, c) >= 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, `\%03o`, c)
		}
	}
	return "$'" + b.String() + "'"
}

func invisible(r rune) bool { return !unicode.IsPrint(r) }
