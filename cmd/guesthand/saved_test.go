package main

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// powerShell returns a text as the > of Windows PowerShell saves it.
func powerShell(text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
		data = binary.LittleEndian.AppendUint16(data, unit)
	}
	return string(data)
}

// says fails the test unless a command ends with this status, and its output has all these parts.
func (s *site) says(command string, status int, parts ...string) {
	s.t.Helper()
	out, talk, got := s.do(strings.Fields(command)...)
	for _, part := range parts {
		if got != status || !strings.Contains(out+talk, part) {
			s.t.Errorf("%s: status %d, want %d and %q in\n%s%s", command, got, status, part, out, talk)
		}
	}
}

func TestProjectSavedOnWindows(t *testing.T) {
	t.Parallel()
	s := newSite(t, powerShell(quiet+"[handlers.h]\nmemory = '0.1GiB'\ntimeout = '5 min'\nsecrets = { A = 'file:key', B = 'env:SAVED_B' }\n"))
	if err := os.Mkdir(filepath.Join(s.dir, "payloads"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"key":  powerShell("ä \n"),
		".env": powerShell("SAVED_B=b\t# ours\n"),
		"h.ts": powerShell(`import word from "./word.txt"; import { end } from "./end.js";` + "\n" +
			`export default (m: any) => [word, m.text, guesthand.secret("A"), guesthand.secret("B")].join(" ") + end;`),
		"word.txt":               powerShell("Grüße"),
		"end.js":                 "// \xa9 M\xfcller\nexport const end = '!';",
		"payloads/ada.txt":       "Ada",
		"payloads/bob.txt":       "\ufeffBob",
		"payloads/eve.txt":       "Eve\r\n",
		"payloads/expected.json": powerShell(`{"ada.txt": {"result": "Grüße Ada ä b!"}, "bob.txt": {"result": ""}, "eve.txt": {"result": ""}}`),
		"letter.json":            powerShell(`{"id": "1", "payload": "Ada"}`),
		"bad.js":                 "\nexport default () => 'Gr\xfc\xdfe';",
	} {
		s.write(name, text)
	}
	s.must("build", "h.ts")
	s.says("test h.wasm", exitNotFine, "ok    ada.txt", "note bob.txt begins with a byte order mark", "note eve.txt ends its lines with CRLF",
		"key has spaces")
	s.says("invoke h.wasm --dead-letter letter.json", 0, "Grüße Ada")
	s.says("invoke h.wasm --payload @word.txt", 0, "warning: word.txt is UTF-16")
	s.write("payloads/expected.json", "\ufeff")
	s.says("test h.wasm", exitUsage, "expected.json is empty")
	s.says("build bad.js", exitNotFine, "bad.js has a letter in line 2 that is not UTF-8")
}

func TestPythonSavedOnWindows(t *testing.T) {
	t.Parallel()
	s := newSite(t, quiet)
	s.python(t, powerShell("import old\ndef handle(m):\n\treturn 'Grüße ' + old.name\n"),
		map[string]string{"old.py": "# coding: cp1252\nname = 'M\xfcller'\n"})
	s.says("invoke h.wasm", 0, "Grüße Müller")
	s.write("old.py", "name = 'M\xfcller'\n")
	s.says("build h.py", exitNotFine, "old.py has a letter in line 1 that is not UTF-8")
}
