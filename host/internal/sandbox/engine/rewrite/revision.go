package rewrite

import (
	"embed"
	"fmt"
	"hash/crc32"
	"io/fs"
	"runtime"
	"sync"
)

// sources has this package's code. The program's version does not show a change to that code, because builds from a
// clone may all have the same version.
//
//go:embed body.go compare.go component.go component_refusals.go consts.go cost.go custom.go cutoff.go emit.go encode.go excerpt.go
//go:embed facts.go features.go flatten.go flatten_adapter.go flatten_exit.go fold.go goemit.go gofold.go gohash.go goloops.go
//go:embed goparse.go inner.go instr.go isolate.go lazy.go link.go link_encode.go link_relocate.go lower.go lowercalls.go lowercode.go
//go:embed lowertable.go module.go operands.go optimize.go outline.go plan.go portions.go reach.go reader.go remainder.go
//go:embed rewrite.go select.go signature.go substitute.go tune.go
var sources embed.FS

// sourcesSum is only a checksum: every command that loads a module computes it, and no attacker chooses the input.
var sourcesSum = sync.OnceValue(func() (sum uint32) {
	names, _ := fs.Glob(sources, "*") // embedded files can always be read
	for _, name := range names {
		source, _ := sources.ReadFile(name)
		sum = crc32.Update(sum, crc32.IEEETable, source)
	}
	return sum
})

// Revision is for the keys of caches. It differs between levels and between processors, and after any change to this package.
func (l Level) Revision() string { return fmt.Sprintf("%d %s %x", l, runtime.GOARCH, sourcesSum()) }
