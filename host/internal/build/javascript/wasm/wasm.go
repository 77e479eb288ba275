// Package wasm finds the WebAssembly modules that a script uses, and prepares them for its global WebAssembly. A handler
// cannot compile, so at run time the script recognises them by their SHA-256.
package wasm

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/engine/rewrite"
)

// section begins the names of the custom sections that the script reads.
const section = "guesthand.webassembly."

// Finder serves one build.
type Finder struct {
	Dir     string   // of the handler
	Project string   // the folder with its package.json, or Dir
	Listed  []string // patterns for more files, relative to Project; one that begins with ! leaves out a package
	// PackageOf returns the folder of the package that has a file, or "".
	PackageOf func(file string) string
	// MayCarry reports whether the script may have a file, which the author has listed or some code has named.
	MayCarry func(file string, listed bool) bool

	tickets sync.Map // the module for the digest of each ticket; esbuild writes it in many goroutines
	found   map[string]module
	index   index
}

type module struct {
	wasm []byte
	from string // the file that is or has it
	// optional modules only test for a feature, or speed up a few instructions. They do not make WebAssembly defined.
	optional bool
}

// index is what abi/guest/javascript/stdlib/src/webassembly.cjs reads.
type index struct {
	Modules map[string]known  `json:"modules"` // by digest
	Tickets map[string]string `json:"tickets"` // from digest to digest
	Files   []file            `json:"files,omitempty"`
}

type known struct {
	Number  int             `json:"number"`
	About   json.RawMessage `json:"about,omitempty"`
	Refused string          `json:"refused,omitempty"`
	From    string          `json:"from"`
}

func digestOf(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

func (f *Finder) add(m module) (digest string) {
	digest = digestOf(m.wasm)
	if earlier, ok := f.found[digest]; !ok || earlier.optional {
		f.found[digest] = m
	}
	return digest
}

// isLeftOut reports whether a file is in a package whose modules the author does not want.
func (f *Finder) isLeftOut(name string) bool {
	return slices.ContainsFunc(f.Listed, func(pattern string) bool {
		pkg, ok := strings.CutPrefix(pattern, "!")
		return ok && strings.Contains(name, "node_modules/"+pkg+"/")
	})
}

// Sections returns the custom sections for a script, or nil if it has no use for WebAssembly.
func (f *Finder) Sections(s guest.Script) (sections map[string][]byte, warnings []string, err error) {
	if !bytes.Contains(s.Code, []byte("WebAssembly")) {
		return nil, nil, nil
	}
	f.found = map[string]module{}
	f.index = index{Modules: map[string]known{}, Tickets: map[string]string{}}
	f.findInCode(s)
	if err := f.findFiles(s); err != nil {
		return nil, nil, err
	}
	sections = map[string][]byte{}
	wanted := f.authorUses(s)
	count := 0
	for _, digest := range slices.Sorted(maps.Keys(f.found)) {
		m := f.found[digest]
		lowered, err := lower(m.wasm)
		if err == nil && count == rewrite.MaxInner {
			err = fmt.Errorf("a script can have only %d modules", count)
		}
		if err != nil {
			f.index.Modules[digest] = known{From: m.from, Refused: err.Error()}
			if !m.optional {
				warnings = append(warnings, fmt.Sprintf("the WebAssembly in %s cannot run in a handler: %v", m.from, err))
			}
			continue
		}
		f.index.Modules[digest] = known{From: m.from, Number: count, About: lowered.About}
		sections[rewrite.InnerSection+strconv.Itoa(count)] = lowered.Code
		sections[section+"data."+strconv.Itoa(count)] = lowered.Data
		wanted = wanted || !m.optional
		count++
	}
	if !wanted {
		return nil, warnings, nil
	}
	for _, carried := range f.index.Files {
		sections[section+"file."+carried.Digest] = f.found[carried.Digest].wasm
	}
	sections[section+"index"], err = json.Marshal(f.index)
	return sections, warnings, err
}

// authorUses reports whether the author's own code uses WebAssembly without testing for it.
func (f *Finder) authorUses(s guest.Script) bool {
	writes := func(text string) bool {
		return slices.ContainsFunc(offsets(s.Code, text), func(at int) bool { return f.isAuthors(sourceAt(s, at)) })
	}
	return writes("WebAssembly.") && !writes("typeof WebAssembly")
}

func (f *Finder) isAuthors(source string) bool {
	return !strings.HasPrefix(source, "guesthand:") && f.PackageOf("/"+source) == ""
}

// sourceAt returns the name of the file that a part of the code comes from.
func sourceAt(s guest.Script, offset int) string {
	line := s.Lines[max(0, sort.Search(len(s.Lines), func(i int) bool { return int(s.Lines[i].Offset) > offset })-1)]
	return s.Files[sort.Search(len(s.Files), func(i int) bool { return s.Files[i].Before >= line.Number })-1].Name
}

// lower also validates the module. A host would refuse the whole script for an invalid one, even if it is never used.
func lower(wasm []byte) (rewrite.Lowered, error) {
	lowered, err := rewrite.Lower(wasm) // first, because it bounds what wazero allocates
	if feature, ok := errors.AsType[*rewrite.FeatureError](err); ok {
		return lowered, feature
	}
	if err != nil {
		return lowered, err
	}
	core, _, err := rewrite.Strip(wasm)
	if err != nil {
		return lowered, err
	}
	ctx := context.Background()
	r := wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfigInterpreter())
	_, err = r.CompileModule(ctx, core)
	return lowered, errors.Join(err, r.Close(ctx))
}

// Use is a module that a script carries.
type Use struct {
	From    string `json:"from"`
	Size    int    `json:"size"` // of its code, in bytes
	Refused string `json:"refused"`
}

func (u Use) String() string {
	return u.From + ": " + cmp.Or(u.Refused, fmt.Sprintf("%d bytes of code", u.Size))
}

// UsesOf returns the modules that the build of a script has found.
func UsesOf(script []byte) (uses []Use, err error) {
	_, sections, err := rewrite.Strip(script)
	if err != nil || sections[section+"index"] == nil {
		return nil, err
	}
	var all index
	if err := json.Unmarshal(sections[section+"index"], &all); err != nil {
		return nil, fmt.Errorf("section %sindex: %w", section, err)
	}
	for _, m := range all.Modules {
		u := Use{From: m.From, Refused: m.Refused}
		if m.Refused == "" {
			u.Size = len(sections[rewrite.InnerSection+strconv.Itoa(m.Number)])
		}
		uses = append(uses, u)
	}
	slices.SortFunc(uses, func(a, b Use) int { return cmp.Compare(a.String(), b.String()) })
	return uses, nil
}
