// Package wasm finds the WebAssembly modules that a script uses, and stores them in the script's module for the global
// object WebAssembly. A handler cannot compile WebAssembly at run time. So when the script passes the bytes of a module, the
// runtime recognises the stored module by the SHA-256 of those bytes.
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
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// section is the prefix of the names of the custom sections that the runtime reads.
const section = "guesthand.webassembly."

// Finder finds the modules of one script. Each build needs its own Finder.
type Finder struct {
	Dir     string   // the folder of the handler's file
	Project string   // the folder with the handler's package.json, or Dir if there is none
	Listed  []string // patterns for further files, relative to Project; "!NAME" leaves out a package's modules
	// PackageOf returns the folder of the package that contains a file, or "" for the author's files.
	PackageOf func(file string) string
	// MayEmbed reports whether the script may contain a file. listed is true if the author has listed the file, and false if
	// some code only names the file.
	MayEmbed func(file string, listed bool) bool

	stubs sync.Map // the real module for each stub's digest; esbuild's goroutines write to this map
	found map[string]module
	index index
}

type module struct {
	wasm []byte
	from string // the .wasm file, or the source file that contains the module as a literal
	// optional is true for a module that only tests for a feature or speeds up a few instructions. Such a module alone does
	// not make the runtime define WebAssembly.
	optional bool
}

// index lists the stored modules for abi/guest/javascript/stdlib/src/webassembly.cjs.
type index struct {
	Modules map[string]known  `json:"modules"` // by the module's SHA-256
	Stubs   map[string]string `json:"tickets"` // from a stub's SHA-256 to that of the real module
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

// isLeftOut reports whether a file is in a package whose modules the author has excluded with "!NAME".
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
	f.index = index{Modules: map[string]known{}, Stubs: map[string]string{}}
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
	for _, embedded := range f.index.Files {
		sections[section+"file."+embedded.Digest] = f.found[embedded.Digest].wasm
	}
	sections[section+"index"], err = json.Marshal(f.index)
	return sections, warnings, err
}

// authorUses reports whether the author's own code uses WebAssembly without first testing whether it is defined.
func (f *Finder) authorUses(s guest.Script) bool {
	writes := func(text string) bool {
		return slices.ContainsFunc(offsets(s.Code, text), func(at int) bool { return f.isAuthors(sourceAt(s, at)) })
	}
	return writes("WebAssembly.") && !writes("typeof WebAssembly")
}

func (f *Finder) isAuthors(source string) bool {
	return !strings.HasPrefix(source, "guesthand:") && f.PackageOf("/"+source) == ""
}

// sourceAt returns the name of the source file from which the code at an offset comes.
func sourceAt(s guest.Script, offset int) string {
	line := s.Lines[max(0, sort.Search(len(s.Lines), func(i int) bool { return int(s.Lines[i].Offset) > offset })-1)]
	return s.Files[sort.Search(len(s.Files), func(i int) bool { return s.Files[i].Before >= line.Number })-1].Name
}

// lower converts a module to the form in which a host runs it inside a script, and validates the module. A host would refuse
// the whole script because of one invalid module, even if the script never uses that module.
func lower(wasm []byte) (rewrite.Lowered, error) {
	lowered, err := rewrite.Lower(wasm) // Lower comes first, because its checks bound what wazero allocates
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
	const features = api.CoreFeaturesV2 | experimental.CoreFeaturesExtendedConst // Lower has worked those constants out
	r := wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfigInterpreter().WithCoreFeatures(features))
	_, err = r.CompileModule(ctx, core)
	return lowered, errors.Join(err, r.Close(ctx))
}

// Use describes a WebAssembly module that a script contains, for `inspect`.
type Use struct {
	From    string `json:"from"`
	Size    int    `json:"size"` // the size of the module's code in bytes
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
