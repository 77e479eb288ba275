package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// DotEnv is the name of a file with values for variables that the environment lacks.
const DotEnv = ".env"

// environment looks up variables in the process's environment, and then in the DotEnv files of some directories. It
// reads a file only if it has to, so a file that belongs to another program does no harm.
type environment struct {
	dirs []string
	err  error // why a file could not be read
}

func (e *environment) lookup(name string) (string, bool) {
	value, ok := os.LookupEnv(name)
	for _, dir := range e.dirs {
		if ok || e.err != nil {
			break
		}
		var values map[string]string
		values, e.err = readDotEnv(filepath.Join(dir, DotEnv))
		value, ok = values[name]
	}
	return value, ok
}

// Getenv returns a variable from the environment, else from the first DotEnv file in dirs that has it, else "".
func Getenv(name string, dirs ...string) (string, error) {
	e := environment{dirs: dirs}
	value, _ := e.lookup(name)
	return value, e.err
}

// readDotEnv returns the NAME=VALUE lines of a file, if it exists. Errors do not show the lines.
func readDotEnv(file string) (map[string]string, error) {
	text, err := readSmall(file, maxFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), byteOrderMark), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, rest, found := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		value, ok := dotEnvValue(rest)
		if !found || !ok {
			return nil, fmt.Errorf("%s:%d: write NAME=VALUE or NAME='VALUE', on one line", file, i+1)
		}
		values[strings.TrimSpace(name)] = value
	}
	return values, nil
}

// dotEnvValue removes the quotes around a value, and a comment after it.
func dotEnvValue(text string) (value string, ok bool) {
	for _, quote := range []string{`"`, "'"} {
		if rest, quoted := strings.CutPrefix(strings.TrimSpace(text), quote); quoted {
			value, rest, ok = strings.Cut(rest, quote)
			rest = strings.TrimSpace(rest)
			return value, ok && (rest == "" || rest[0] == '#')
		}
	}
	value, _, _ = strings.Cut(text, " #")
	return strings.TrimSpace(value), true
}
