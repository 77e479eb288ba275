package check

import (
	"bytes"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

const compileForWasm = "compile it for WebAssembly, in Go with GOOS=wasip1 GOARCH=wasm, elsewhere for wasm32-wasip1"

// mistaken lists other kinds of files that people drop by mistake, identified by their first bytes.
var mistaken = []struct{ begins, what string }{
	{"\x7fELF", "a program for Linux: " + compileForWasm},
	{"MZ", "a program for Windows: " + compileForWasm},
	{"\x1f\x8b", "compressed with gzip: unpack it"},
	{"PK\x03\x04", "a zip archive: unpack it"},
	{"version https://git-lfs", "a pointer of Git LFS: git lfs pull fetches the module"},
}

// Header refuses a file that does not begin like a module. It recognises common mistakes.
func Header(wasm []byte) error {
	head := string(wasm[:min(len(wasm), len(rewrite.Header))])
	switch {
	case len(wasm) == 0:
		return Refuse("the file is empty: it must be a WebAssembly module")
	case head == rewrite.Header:
		return nil
	case len(wasm) < len(rewrite.Header) && (strings.HasPrefix("\x00asm", head) || strings.HasPrefix(head, "\x00asm")):
		return Refuse("the file ends after %d bytes: it is incomplete", len(wasm))
	case strings.HasPrefix(head, "\x00asm"):
		return Refuse("the module's format version is unknown: it must be a core module of version 1, or a component for WASI 0.2")
	}
	for _, m := range mistaken {
		if bytes.HasPrefix(wasm, []byte(m.begins)) {
			return Refuse("this is %s", m.what)
		}
	}
	switch start := string(wasm[:min(len(wasm), 1024)]); {
	case strings.HasPrefix(strings.TrimLeft(start, " \t\r\n"), "(component"):
		return Refuse("this is WebAssembly text: translate it first, with wasm-tools parse for example")
	case strings.HasPrefix(strings.TrimLeft(start, " \t\r\n"), "(module"):
		return Refuse("this is WebAssembly text: translate it first, with wat2wasm for example")
	case !strings.ContainsFunc(strings.ToValidUTF8(start, ""), isBinary):
		return Refuse("this is not a WebAssembly module but text: compile the source first")
	}
	return Refuse("this is not a WebAssembly module: it begins with % x, and modules begin with 00 61 73 6d",
		head[:min(4, len(head))])
}

// isBinary reports whether a character does not occur in text.
func isBinary(r rune) bool { return r < ' ' && !strings.ContainsRune("\t\n\r\f", r) }
