package engine

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// file is the bytes of a module while it is inspected or loaded.
type file struct {
	*check.Module
	wasm       []byte // flattened, if the file needs that
	flattened  bool
	size       int // of the file
	digest     [sha256.Size]byte
	coreDigest [sha256.Size]byte // of the module without its custom sections
}

// open flattens a file if it needs that, and splits it. known is the file's digest in hex, or "". The file can be described
// also after an error.
func (e *Engine) open(ctx context.Context, wasm []byte, known string, s compile.Settings) (f file, err error) {
	digest, badHex := hex.DecodeString(known)
	isKnown := badHex == nil && len(digest) == sha256.Size
	switch flattens := rewrite.NeedsFlattening(wasm); {
	case flattens && isKnown:
		f, err = e.flatten(ctx, wasm, [sha256.Size]byte(digest), s)
	case flattens:
		f, err = e.flatten(ctx, wasm, sha256.Sum256(wasm), s)
	case isKnown:
		f, err = e.splitKnown(wasm, [sha256.Size]byte(digest))
	default:
		f, err = e.splitFile(wasm)
	}
	if rewrite.LacksData(wasm) {
		f.Warning = "the file ends after its code and has no data, so it may be incomplete"
	}
	return f, err
}

func (e *Engine) flatten(ctx context.Context, wasm []byte, digest [sha256.Size]byte, s compile.Settings) (f file, err error) {
	f.Module = &check.Module{}
	flat, err := e.compilers.Flatten(ctx, wasm, digest, s)
	if err == nil {
		f, err = e.splitFile(flat)
	}
	f.flattened, f.size, f.digest = true, len(wasm), digest
	return f, refused(err)
}

// splitFile finds the parts of a module and their digests, with one pass over a file that the cache knows. The file can be
// described also after an error.
func (e *Engine) splitFile(wasm []byte) (file, error) {
	m, err := check.Split(wasm)
	f := file{Module: m, wasm: wasm, size: len(wasm)}
	rest, beginsWithCore := bytes.CutPrefix(wasm, m.Core) // Go's modules do not
	if !beginsWithCore {
		f.digest = sha256.Sum256(wasm)
		f.coreDigest = e.codes.Cache.CoreDigest(f.digest, m.Core)
		return f, refused(err)
	}
	h := sha256.New()
	h.Write(m.Core)
	h.Sum(f.coreDigest[:0])
	h.Write(rest)
	h.Sum(f.digest[:0])
	return f, refused(err)
}

// splitKnown is splitFile for a file whose digest is known. It hashes nothing if the engine has seen the file before.
func (e *Engine) splitKnown(wasm []byte, digest [sha256.Size]byte) (file, error) {
	m, err := check.Split(wasm)
	f := file{Module: m, wasm: wasm, size: len(wasm), digest: digest}
	if err != nil {
		return f, refused(err)
	}
	var seen bool
	if f.coreDigest, seen = e.cores.Get(digest); !seen {
		f.coreDigest = e.coreSums.Of(m.Core)
		e.cores.Set(digest, f.coreDigest)
	}
	return f, nil
}

// describe lists the facts about a module that need no compilation.
func (f file) describe() ModuleInfo {
	info := ModuleInfo{
		Digest: hex.EncodeToString(f.digest[:]), Size: f.size,
		Dialect: Dialect(f.Dialect), Entry: f.Entry, Warning: f.Warning,
	}
	if f.Core != nil {
		info.Sections = make(map[string]int, len(f.Sections))
	}
	for name, data := range f.Sections {
		info.Sections[name] = len(data)
	}
	if lines, ok := f.Sections[rewrite.FlattenedSection]; ok && f.flattened {
		delete(info.Sections, rewrite.FlattenedSection)
		all := strings.Split(string(lines), "\n")
		info.Flattened, info.Imports = cmp.Or(all[0], info.Entry), all[1:]
	} else {
		for _, im := range f.Outline.Imports {
			info.Imports = append(info.Imports, im.Module+"."+im.Name)
		}
	}
	for _, ex := range f.Outline.Exports {
		info.Exports = append(info.Exports, ex.Name)
	}
	if mem := f.Outline.Memory; mem != nil {
		info.MinMemory = mem.Min
		info.MaxMemory = mem.Max
	}
	return info
}
