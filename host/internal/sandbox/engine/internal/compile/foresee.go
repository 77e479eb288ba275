package compile

import (
	"runtime"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// The compiler needs the most memory at its end, and a time limit shows only when it is over. So a large module would be
// refused after minutes. This file finds that out sooner. In doubt, the module gets its trial.
//
// The factors are measured with wazero 1.12 on modules in Go. Its compiler holds about 20 bytes for each byte of code,
// and more for the function that it works on: 270 for each byte of one with 0.7 MB, and 850 with 2 MB.

const (
	mib = 1 << 20
	// largeCode is the size of code from which the cost follows the size.
	largeCode = mib
	// hugeFunction is a size that only generated code reaches, such as the initialiser of a large table.
	hugeFunction = 256 << 10
	// sampleEvery says how many functions there are for each one whose time is measured.
	sampleEvery = 32
)

// Enough returns limits that let a module of these sizes compile, also on a slow machine. They are 0 for a small one.
func Enough(s rewrite.Sizes) (memory uint64, cpu time.Duration) {
	if s.Code < largeCode {
		return 0, 0
	}
	perByte := min(200+s.Largest/2048, 1200)
	return MinMemory + 3*s.Core + 26*s.Code + perByte*s.Largest, time.Duration(4*s.Code+15*s.Largest) * (time.Second / mib)
}

// sizeExplains reports whether the size of a module explains that it has been refused.
func sizeExplains(s rewrite.Sizes, cfg Settings) bool {
	memory, cpu := Enough(s)
	return memory > cfg.CompileMemory || cpu > cfg.CompileTime
}

// minMemory is what the copies of a module and its machine code take in any case.
func minMemory(s rewrite.Sizes, level rewrite.Level) uint64 {
	if level == rewrite.GoCode {
		return 2*s.Core + 16*s.Code
	}
	return s.Core + 4*s.Code
}

// foresee compiles parts of a module that may not fit. It returns the limit that the whole would exceed, or loaded.
// The caller watches the limits meanwhile.
func (o order) foresee(core []byte, load Loader) reply {
	sizes := rewrite.SizesOf(core)
	memory, cpu := Enough(sizes)
	o.Dir = "" // nobody needs the code of the parts
	if minMemory(sizes, o.Level) > o.CompileMemory {
		return overMemory
	}
	if cpu > o.CompileTime && o.projectTime(core, load) > o.CompileTime*3/2 {
		return overTime
	}
	if memory > o.CompileMemory && sizes.Largest >= hugeFunction {
		rest := make([]byte, 4*(sizes.Code-sizes.Largest)) // stands for the copies of the other functions
		largest, _ := rewrite.Excerpt(core, func(_, size int) bool { return uint64(size) == sizes.Largest })
		o.time(load, largest)
		runtime.KeepAlive(rest)
	}
	return loaded
}

// projectTime returns the processor time for all ordinary functions, from that for a sample.
func (o order) projectTime(core []byte, load Loader) time.Duration {
	none, _ := rewrite.Excerpt(core, func(int, int) bool { return false })
	fixed := o.time(load, none)
	ordinary := 0
	sample, kept := rewrite.Excerpt(core, func(index, size int) bool {
		if size >= hugeFunction/8 { // one of these would outweigh all others
			return false
		}
		ordinary += size
		return index%sampleEvery == 0
	})
	scale := min(float64(ordinary)/float64(max(kept, 1)), sampleEvery)
	return fixed + time.Duration(scale*float64(o.time(load, sample)-fixed))
}
