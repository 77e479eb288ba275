package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// DotEnv is the name of a file with values for variables that the environment lacks.
const DotEnv = ".env"

// variable is the value of an environment variable.
type variable struct {
	value string
	// literal is the value with its escapes, and with a comment that follows a tab. Keys use it: see keyOfHosts.
	literal string
	// warning says why the value may not be the one that its author meant; "" if there is no reason.
	warning string
}

// environment looks up variables in the process's environment, and then in the DotEnv files of some directories. It
// reads a file only if it has to, so a file that belongs to another program does no harm.
type environment struct {
	getenv func(string) (string, bool) // the process's environment
	dirs   []string
	err    error // why a file could not be read
}

func (e *environment) lookup(name string) (variable, bool) {
	if value, ok := e.getenv(name); ok {
		return variable{value: value, literal: value}, true
	}
	for _, dir := range e.dirs {
		if e.err != nil {
			break
		}
		var all map[string]variable
		all, e.err = readDotEnv(filepath.Join(dir, DotEnv))
		if v, ok := all[name]; ok {
			return v, true
		}
	}
	return variable{}, false
}

// Getenv returns a variable from the environment, else from the first DotEnv file in dirs that has it, else "".
func Getenv(name string, dirs ...string) (string, error) {
	e := environment{getenv: os.LookupEnv, dirs: dirs}
	v, _ := e.lookup(name)
	return v.value, e.err
}

// readDotEnv returns the NAME=VALUE lines of a file, if it exists. Errors and warnings do not show the values.
func readDotEnv(file string) (map[string]variable, error) {
	data, err := readSmall(file, maxFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	data, err = saved.Lines(data)
	if err != nil && !errors.Is(err, saved.ErrNotUTF8) { // warningAbout looks at the values that are used
		return nil, fmt.Errorf("%s %w", file, err)
	}
	all := map[string]variable{}
	for text, line := string(data), 1; text != ""; {
		name, v, rest, err := nextVariable(text)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", file, line, err)
		}
		if first, twice := all[name]; twice && first.value != v.value {
			v.warning = "is set for the second time, and this value counts; remove one of them"
		}
		if v.warning != "" {
			v.warning = fmt.Sprintf("%s:%d: %s %s", file, line, name, v.warning)
		}
		if name != "" {
			all[name] = v
		}
		line += strings.Count(text[:len(text)-len(rest)], "\n")
		text = rest
	}
	return all, nil
}

var (
	exportWord  = lazy.Regexp(`^export[ \t]+`)
	lineComment = lazy.Regexp(`[ \t\x{a0}]#.*`)
	// These match a value in quotes, and the rest of its last line. The first match counts.
	quotedValues = []*lazy.Pattern{
		lazy.Regexp(`^'([^']*)'` + afterValue),
		lazy.Regexp(`^"([^"\n]*)"` + afterValue), // also if it ends with a backslash, like a folder on Windows
		lazy.Regexp(`^"((?:[^"\\]|\\(?s:.))*)"` + afterValue),
	}
	escapes = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\n`, "\n", `\r`, "\r", `\t`, "\t")
)

const afterValue = `[\t\v\f\p{Z}]*(?:#.*)?(?:\n|$)`

// nextVariable reads the first line of a text, or several if a value in quotes goes on. The name is "" for a line
// without a variable.
func nextVariable(text string) (name string, v variable, rest string, err error) {
	line, rest, _ := strings.Cut(text, "\n")
	if start := strings.TrimFunc(line, invisible); start == "" || start[0] == '#' {
		return "", v, rest, nil
	}
	name, value, found := strings.Cut(line, "=")
	if !found {
		return "", v, "", errors.New("write NAME=VALUE, or NAME='VALUE' for a value of several lines")
	}
	name = exportWord.ReplaceAllString(strings.TrimFunc(name, invisible), "")
	start := strings.TrimLeftFunc(value, unicode.IsSpace)
	if !strings.HasPrefix(start, `"`) && !strings.HasPrefix(start, "'") {
		literal, _, _ := strings.Cut(value, " #")
		v = variable{value: strings.TrimSpace(lineComment.ReplaceAllString(value, "")), literal: strings.TrimSpace(literal)}
		v.warning = warningAbout(v.value, 0)
		return name, v, rest, nil
	}
	text = text[len(line)-len(start):]
	for _, quoted := range quotedValues {
		if m := quoted.FindStringSubmatch(text); m != nil {
			return name, inQuotes(m[1], text[0]), text[len(m[0]):], nil
		}
	}
	return "", v, "", errors.New("write NAME=VALUE or NAME='VALUE'; " +
		"the closing quote is missing, or more than a comment follows it")
}

// invisible is true for spaces, and for the byte order mark of a file that was appended to another one.
func invisible(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

// inQuotes returns the variable for the text between two quotes. A backslash may be part of a password, so it begins an
// escape only where it cannot be anything else: in a PEM key, and in a value that has \".
func inQuotes(text string, quote byte) variable {
	if quote == '"' && (strings.HasPrefix(text, "-----BEGIN") || strings.Contains(text, `\"`)) {
		return variable{value: escapes.Replace(text), literal: text}
	}
	return variable{value: text, literal: text, warning: warningAbout(text, quote)}
}

// warningAbout says why other readers of such files would find another value. quote is 0 for a value without quotes.
func warningAbout(value string, quote byte) string {
	const remedy = "; if that is right, put the value in single quotes"
	first, _ := utf8.DecodeRuneInString(value)
	switch {
	case !utf8.ValidString(value):
		return saved.ErrNotUTF8.Error()
	case quote == '\'':
		return ""
	case strings.Contains(value, "${"):
		return "has ${...}, which is not replaced" + remedy
	case quote == '"' && strings.Contains(value, `\`):
		return `has a backslash, which stays as it is, so \n is not a line break` + remedy
	case quote == 0 && strings.ContainsRune("`“„‘«", first):
		return `begins with a quote that is not " or ', so the quote is part of the value` + remedy
	}
	return ""
}
