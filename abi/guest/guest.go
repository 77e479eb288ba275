// Package guest contains the SDKs for handlers, one folder for each language. The command copies them into
// new projects. Handlers do not import this package.
package guest

import (
	"embed"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
)

// Files contains the SDKs as LANGUAGE/FILE, and the parts of the script platforms that a build adds to a handler.
//
//go:embed go all:python/lib/guesthand rust/*.rs c/guesthand.h assemblyscript/guesthand.ts zig/guesthand.zig wat/handler.wat javascript/guesthand.d.ts
//go:embed all:python/packages all:javascript/packages javascript/platforms all:javascript/stdlib/lib
//go:embed python/native/*/*.zip javascript/npm
var Files embed.FS

//go:embed javascript/engine/runtime.wasm
var runtime []byte

// JavaScript returns a module that runs a script. It is the runtime with more custom sections: the script, and
// tables of the places that error texts name. name is the script's file.
func JavaScript(name string, script []byte) []byte {
	return Script{Code: script, Files: []File{{Name: name}}}.Module()
}

// Script is a JavaScript module with the places that its parts come from.
type Script struct {
	Code []byte
	// Files are the files that were joined into Code. Their lines are numbered through: line 7 of a file is
	// File.Before + 7.
	Files []File
	// Lines are in the order of their offsets. If there are none, Code is the only file.
	Lines []Line
	// Library has the files that the runtime evaluates at their first use, by name. Each is the text of a function
	// with the parameters module, exports and require, compressed with DEFLATE.
	Library map[string][]byte
	// Sections are further custom sections, by name.
	Sections map[string][]byte
}

// File is a source of a script.
type File struct {
	Name   string
	Before uint32 // the number of the line before its first one
}

// Line says that the code from Offset up to the next Line comes from a numbered line.
type Line struct{ Offset, Number uint32 }

// Module returns the runtime with the script. The script comes last, so that a file that is cut off between two sections cannot start.
func (s Script) Module() []byte {
	wasm := appendSection(slices.Clone(runtime), "guesthand.script.files", s.files())
	for _, name := range slices.Sorted(maps.Keys(s.Library)) {
		wasm = appendSection(wasm, "guesthand.library."+name, s.Library[name])
	}
	for _, name := range slices.Sorted(maps.Keys(s.Sections)) {
		wasm = appendSection(wasm, name, s.Sections[name])
	}
	if s.Lines != nil {
		var lines []byte
		for _, l := range s.Lines {
			lines = pair(lines, l.Offset, l.Number)
		}
		wasm = appendSection(wasm, "guesthand.script.lines", lines)
	}
	return appendSection(wasm, scriptSection, s.Code)
}

// files encodes the number of files, for each file the line before its first one and the offset of its name, and
// then the names.
func (s Script) files() []byte {
	table := binary.LittleEndian.AppendUint32(nil, uint32(len(s.Files)))
	var names []byte
	for _, f := range s.Files {
		table = pair(table, f.Before, uint32(len(names)))
		names = append(append(names, f.Name...), 0)
	}
	return append(table, names...)
}

func pair(b []byte, key, value uint32) []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, key), value)
}

const scriptSection = "guesthand.script"

// ScriptOf returns the script of a module that runs one. ok is false for other modules.
func ScriptOf(wasm []byte) (script []byte, ok bool) {
	for name, data := range sections(wasm) {
		if name == scriptSection {
			return data, true
		}
	}
	return nil, false
}

// sections returns the custom sections of a module, up to the first broken one.
func sections(wasm []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		const header = 8
		for rest := wasm[min(header, len(wasm)):]; len(rest) > 1; {
			id := rest[0]
			body, after, ok := sized(rest[1:])
			if !ok {
				return
			}
			if name, data, ok := sized(body); id == 0 && ok && !yield(string(name), data) {
				return
			}
			rest = after
		}
	}
}

// codeSize returns the size of a module up to its first custom section.
func codeSize(wasm []byte) int {
	const header = 8
	rest := wasm[header:]
	for len(rest) > 1 && rest[0] != 0 {
		_, rest, _ = sized(rest[1:]) // a broken section leaves no rest
	}
	return len(wasm) - len(rest)
}

// sized splits b after a block that begins with its length.
func sized(b []byte) (body, after []byte, ok bool) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil, false
	}
	return b[n : n+int(size)], b[n+int(size):], true
}

// appendSection adds a custom section at the end of a module.
func appendSection(wasm []byte, name string, data []byte) []byte {
	body := append(binary.AppendUvarint(nil, uint64(len(name))), name...)
	body = append(body, data...)
	wasm = binary.AppendUvarint(append(wasm, 0), uint64(len(body)))
	return append(wasm, body...)
}
