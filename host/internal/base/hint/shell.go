package hint

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/guesthand/guesthand/drivers"
)

// Shell is the kind of shell into which the user pastes commands.
type Shell int

// The kinds of shell.
const (
	POSIX Shell = iota
	PowerShell
	Cmd
)

// UsersShell guesses the shell that has started this process.
func UsersShell() Shell { return shellOf(runtime.GOOS, os.Getenv) }

func shellOf(system string, getenv func(string) string) Shell {
	switch {
	case system != "windows" || getenv("MSYSTEM") != "": // Git Bash sets it
		return POSIX
	case getenv("PROMPT") != "": // cmd.exe sets it
		return Cmd
	}
	return PowerShell
}

// Program returns a path as the first word of a command.
func (s Shell) Program(path string) string {
	word := s.Quote(path)
	if s == PowerShell && word != path { // it would only print the text
		return "& " + word
	}
	return word
}

const windowsPlain = `abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+.:/\`

// Quote returns text as one word. Windows does not tell its two shells apart for certain, so they get the same word. A character that
// either would act on between quotes is written as an expression of PowerShell. cmd.exe then gets a wrong text, but runs nothing of it.
// A quote becomes a question mark, because Windows PowerShell 5.1 would let it split the word, also into flags.
func (s Shell) Quote(text string) string {
	if s == POSIX {
		return drivers.ShellWord(text)
	}
	if text != "" && strings.Trim(text, windowsPlain) == "" && !looksLikeFlag(text) { // PowerShell splits -a.b
		return text
	}
	text = strings.ReplaceAll(text, `"`, "?")
	var b strings.Builder
	for i, r := range text {
		escapesQuote := r == '\\' && i == len(text)-1
		if unicode.IsPrint(r) && !strings.ContainsRune("“”„`$%!", r) && !escapesQuote {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, "$([char]%d)", unit)
		}
	}
	return `"` + b.String() + `"`
}
