package authoring_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// powerShell returns a text as the > of Windows PowerShell saves it.
func powerShell(text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
		data = binary.LittleEndian.AppendUint16(data, unit)
	}
	return string(data)
}

func TestProjectSavedOnWindows(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, powerShell(sitetest.Quiet+"[handlers.h]\nmemory = '0.1GiB'\ntimeout = '5 min'\nsecrets = { A = 'file:key', B = 'env:SAVED_B' }\n"))
	if err := os.Mkdir(filepath.Join(s.Dir, "payloads"), 0o700); err != nil {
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
		s.Write(name, text)
	}
	s.Must("build", "h.ts")
	s.Says("test h.wasm", sitetest.ExitNotFine, "ok    ada.txt", "note bob.txt begins with a byte order mark", "note eve.txt ends its lines with CRLF",
		"key has spaces")
	s.Says("invoke h.wasm --dead-letter letter.json", 0, "Grüße Ada")
	s.Says("invoke h.wasm --payload @word.txt", 0, "warning: word.txt is UTF-16")
	s.Write("payloads/expected.json", "\ufeff")
	s.Says("test h.wasm", sitetest.ExitUsage, "expected.json is empty")
	s.Says("build bad.js", sitetest.ExitNotFine, "bad.js has a letter in line 2 that is not UTF-8")
}

func TestPythonSavedOnWindows(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	python(s, t, powerShell("import old\ndef handle(m):\n\treturn 'Grüße ' + old.name\n"),
		map[string]string{"old.py": "# coding: cp1252\nname = 'M\xfcller'\n"})
	s.Says("invoke h.wasm", 0, "Grüße Müller")
	s.Write("old.py", "name = 'M\xfcller'\n")
	s.Says("build h.py", sitetest.ExitNotFine, "old.py has a letter in line 1 that is not UTF-8")
}
