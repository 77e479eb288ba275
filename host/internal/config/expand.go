package config

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// maxSecretFile is the largest size of a secret's file, in bytes. Any key or certificate fits.
const maxSecretFile = 64 << 10

var (
	errUnset         = errors.New("is not set")
	errLiteralSecret = errors.New("a secret must not be in this file; write env:NAME or file:PATH")
)

// expandEnv replaces ${NAME} with the environment variable and $$ with a dollar sign.
func expandEnv(s string, lookup func(string) (variable, bool)) (string, error) {
	var b strings.Builder
	for {
		head, tail, found := strings.Cut(s, "$")
		b.WriteString(head)
		if !found {
			return b.String(), nil
		}
		if strings.HasPrefix(tail, "$") {
			b.WriteByte('$')
			s = tail[1:]
			continue
		}
		name, rest, closed := strings.Cut(strings.TrimPrefix(tail, "{"), "}")
		if !strings.HasPrefix(tail, "{") || !closed || !isEnvName(name) {
			return "", errors.New("unexpected $; write ${NAME} for an environment variable, $$ for a dollar sign")
		}
		v, ok := lookup(name)
		if !ok {
			return "", fmt.Errorf("the environment variable %s %w; set it, or write $${%[1]s} for the text itself", name, errUnset)
		}
		b.WriteString(v.value)
		s = rest
	}
}

// isEnvName reports whether s is a portable name of an environment variable.
func isEnvName(s string) bool {
	for i, c := range []byte(s) {
		letter := c == '_' || c|0x20 >= 'a' && c|0x20 <= 'z'
		if !letter && (i == 0 || c < '0' || c > '9') {
			return false
		}
	}
	return s != ""
}

// variable returns a variable of the environment, and warns if its value is in doubt.
func (n Node) variable(name string) (variable, bool) {
	v, ok := n.env.lookup(name)
	if v.warning != "" {
		n.Warn("%s", v.warning)
	}
	return v, ok
}

// resolveSecret returns the value behind env:NAME or file:PATH. Errors and warnings do not show the value. Nor do they
// show ref if it is malformed, because it may be the secret itself.
func (n Node) resolveSecret(ref string) (v variable, err error) {
	kind, name, _ := strings.Cut(ref, ":")
	switch {
	case kind == "env" && isEnvName(name):
		var ok bool
		if v, ok = n.env.lookup(name); !ok {
			return v, fmt.Errorf("the environment variable %s is not set; export it, or put it into .env beside the configuration", name)
		}
		if strings.TrimFunc(v.value, invisible) != v.value && strings.Count(v.value, "\n") < 2 { // a PEM key ends with a break
			v.warning = name + " begins or ends with a space, a line break or an invisible character, which is part of the secret"
		}
	case kind == "file" && name != "":
		n.named = append(n.named, within(n.dir, name))
		data, err := readSmall(within(n.dir, name), maxSecretFile)
		if err != nil {
			return v, err
		}
		if v = secretOf(data); v.warning != "" {
			v.warning = name + " " + v.warning
		}
	default:
		return v, errLiteralSecret
	}
	if v.value == "" {
		return v, fmt.Errorf("%s is empty", ref)
	}
	if n.secrets != nil {
		n.secrets.digests[ref] = sha256.Sum256([]byte(v.value))
	}
	return v, nil
}

// secretOf returns the secret in a file. A text gives the same one however it was saved. Other bytes, such as a random
// key, count as they are, except for one line end.
func secretOf(data []byte) variable {
	literal := strings.TrimSuffix(strings.TrimSuffix(string(data), "\n"), "\r")
	v := variable{value: literal, literal: literal}
	text, err := saved.Lines(data)
	if err == nil && bytes.ContainsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) && !invisible(r) }) {
		err = errors.New("has control characters; write it again")
	}
	if err != nil {
		if saved.Form(data) != "" || mostlyASCII(data) {
			v.warning = fmt.Sprintf("%v. Until then, its bytes are the secret as they are", err)
		}
		return v
	}
	v.value = strings.TrimFunc(string(text), invisible)
	if v.value != strings.Trim(string(text), "\n") {
		v.warning = "has spaces or invisible characters around the secret, which are left out; remove them, " +
			"or use env:NAME if they belong to it"
	}
	return v
}

// mostlyASCII tells a damaged text from random bytes, of which 3 in 8 are printable ASCII.
func mostlyASCII(data []byte) bool {
	ascii := 0
	for _, b := range data {
		if b >= ' ' && b <= '~' || b == '\r' || b == '\n' || b == 0 {
			ascii++
		}
	}
	return 5*ascii >= 3*len(data)
}

// readSmall reads a regular file of at most this many bytes.
func readSmall(path string, maximum int64) ([]byte, error) {
	info, err := os.Stat(path) // opening a pipe could block
	if err != nil {
		return nil, err // names the path
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maximum+1))
	if err == nil && int64(len(data)) > maximum {
		err = fmt.Errorf("%s is over %s", path, FormatSize(uint64(maximum)))
	}
	return data, err
}

// within makes a path absolute. Relative paths start in dir.
func within(dir, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}
