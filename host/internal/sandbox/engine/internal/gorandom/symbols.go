package gorandom

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"path"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
)

// view reads a guest's memory. Whatever is outside it reads as zero.
type view []byte

func (v view) from(at uint64) []byte { return v[min(at, uint64(len(v))):] }

func (v view) word(at uint64) uint64 {
	if b := v.from(at); len(b) >= 8 {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (v view) half(at uint64) uint64 { return uint64(uint32(v.word(at))) }

func (v view) text(at uint64) string {
	const longest = 512
	b := v.from(at)
	b, _, _ = bytes.Cut(b[:min(len(b), longest)], []byte{0})
	return string(b)
}

// symbols reads the table that the runtime keeps for its stack traces. A stripped module has it too. debug/gosym knows
// neither the sizes of frames nor WebAssembly's addresses. The zero value has no functions.
type symbols struct {
	view
	count                                  uint64
	names, units, files, values, functions uint64 // where its parts begin
	work                                   *int   // how many entries of tables may still be read
}

// Offsets in runtime._func, the same since Go 1.20.
const (
	funcName    = 4
	funcFrame   = 16
	funcFile    = 20
	funcLine    = 24
	funcTables  = 28
	funcUnit    = 32
	funcInlined = 44 + 2*4 // the third table
)

const (
	firstFunction = 0x1000 // an address is the function's number from here, and 16 bits for the step in it
	maxFunctions  = 1 << 21
	maxWork       = 1 << 25 // a hostile table must not keep the host busy
	maxFrames     = 32
)

func findSymbols(memory view) symbols {
	found := bytes.Index(memory, []byte("\xf1\xff\xff\xff\x00\x00\x01\x08"))
	if found < 0 {
		return symbols{}
	}
	at := uint64(found)
	part := func(n uint64) uint64 { return at + memory.word(at+32+8*n) }
	return symbols{memory, min(memory.word(at+8), maxFunctions), part(0), part(1), part(2), part(3), part(4), new(maxWork)}
}

func (s symbols) function(n uint64) uint64 { return s.functions + s.half(s.functions+8*n+4) }

// address returns the address of a function, or 0.
func (s symbols) address(name string) uint64 {
	want := []byte(name + "\x00")
	for n := range s.count {
		if bytes.HasPrefix(s.from(s.names+s.half(s.function(n)+funcName)), want) {
			return (firstFunction + n) << 16
		}
	}
	return 0
}

// value returns what a function's table says about a step, and the last step up to there for which it says -1.
func (s symbols) value(field, step uint64) (value int64, unset uint64) {
	if s.half(field) == 0 {
		return -1, step
	}
	b := s.from(s.values + s.half(field))
	value = -1
	for end := uint64(0); end <= step && *s.work > 0; *s.work-- {
		change, n := binary.Varint(b)
		length, m := binary.Uvarint(b[max(n, 0):])
		if n <= 0 || m <= 0 || length == 0 || length > 1<<16 {
			break
		}
		b = b[n+m:]
		value += change
		end += length
		if value == -1 {
			unset = min(step, end-1)
		}
	}
	return value, unset
}

// site names the calls on a stack that begins with a return address.
func (s symbols) site(stack view) (site draws.Site) {
	for range maxFrames {
		pc := stack.word(0)
		n, step := pc>>16-firstFunction, pc&0xffff
		if n >= s.count || step == 0 {
			break
		}
		f := s.function(n)
		if frame, named := s.frame(f, step-1); named {
			site = append(site, frame)
		}
		size, _ := s.value(f+funcFrame, step)
		stack = stack.from(uint64(max(size, 0)) + 8)
	}
	return site
}

// frame names a step of a function, unless that belongs to Go's library.
func (s symbols) frame(f, step uint64) (frame draws.Frame, named bool) {
	name, _, _ := strings.Cut(s.text(s.names+s.half(f+funcName)), "[")
	folder, last := path.Split(name)
	last, _, _ = strings.Cut(last, ".")
	name = folder + strings.ReplaceAll(last, "%2e", ".")
	if s.half(f+funcTables) > 2 { // inlined code has the lines of another function, so take the line that calls it
		_, step = s.value(f+funcInlined, step)
	}
	number, _ := s.value(f+funcFile, step)
	line, _ := s.value(f+funcLine, step)
	file := s.text(s.files + s.half(s.units+4*(s.half(f+funcUnit)+uint64(number))))
	place := fmt.Sprintf("%s:%d", path.Base(file), line)
	switch root, _, _ := strings.Cut(name, "/"); {
	case name == "main":
		return draws.Frame{Place: place}, true
	case strings.HasPrefix(name, "_") || strings.Contains(library, " "+root+" "):
		return frame, false
	}
	return draws.Frame{Package: name, Place: last + "/" + place}, true
}

// library has the parts of Go's library that stand between a program and its draws. A module's name need not have a dot,
// so that cannot tell.
const library = " bufio bytes crypto encoding fmt internal io math mime net os reflect runtime sync syscall time vendor "
