package profile

import (
	"bytes"
	"encoding/binary"
	"sort"
	"strings"
)

// WebAssembly's own stack loses a goroutine's callers whenever that is resumed. So this file walks the goroutine's stack in
// the memory, with the table that Go's runtime uses for that (runtime/symtab.go). Stripped modules have it too.
// debug/gosym reads the same table, but does not tell the sizes of frames.

const (
	goTableMagic = "\xf1\xff\xff\xff\x00\x00\x01\x08" // since Go 1.20
	goBuildInfo  = "\xd6\x18\xe6path\t"
	// A pc is a function's number, counted from firstGoFunction, and a place in that function.
	firstGoFunction  = 0x1000
	placeBits        = 16
	lastPlace        = 1<<placeBits - 1
	returnAddress    = 8 // its size
	maxGoFrames      = 512
	maxInlinedPlaces = 8
	maxValues        = 8 << 10 // bytes of one of a function's tables; a hostile table must not keep the host busy
)

// Offsets in runtime.pcHeader and runtime._func.
const (
	headerCount, headerNames, headerUnits, headerFiles, headerValues, headerFunctions = 8, 32, 40, 48, 56, 64
	funcName, funcFrames, funcFiles, funcLines, funcUnit, funcFirstLine               = 4, 16, 20, 24, 32, 36
)

type goTable struct {
	count                                  int
	names, units, files, values, functions data
	module                                 string // the path of the author's
}

// findGoTable returns nil unless the memory is that of a Go program. The table points into the memory.
func findGoTable(memory data) *goTable {
	at := bytes.Index(memory, []byte(goTableMagic))
	if at < 0 {
		return nil
	}
	table := memory[at:]
	part := func(field uint64) data { return table.from(table.u64(field)) }
	t := &goTable{count: int(table.u32(headerCount)), names: part(headerNames), units: part(headerUnits),
		files: part(headerFiles), values: part(headerValues), functions: part(headerFunctions)}
	_, info, _ := bytes.Cut(memory, []byte(goBuildInfo))
	if fields := strings.Fields(data(info).text(0)); len(fields) > 2 && fields[1] == "mod" {
		t.module = fields[2]
	}
	return t
}

// function returns the runtime._func of a pc, or nil.
func (t *goTable) function(pc uint64) data {
	want := pc>>placeBits - firstGoFunction
	entry := func(i int) uint64 { return t.functions.u32(8 * uint64(i)) }
	if entry(1)-entry(0) > lastPlace { // before Go 1.26, entries count places
		want <<= placeBits
	}
	if entry(0) >= firstGoFunction { // they are not relative to the first function
		want += entry(0)
	}
	i := sort.Search(t.count, func(i int) bool { return entry(i) >= want })
	if i == t.count || entry(i) != want {
		return nil
	}
	return t.functions.from(t.functions.u32(8*uint64(i) + 4))
}

// value returns what one of a function's tables says about a place, or its last value.
func (t *goTable) value(function data, field, place uint64) uint64 {
	if function.u32(field) == 0 {
		return 0
	}
	values := t.values.from(function.u32(field))
	table := bytes.NewReader(values[:min(len(values), maxValues)])
	value := int64(-1)
	for end := uint64(0); end <= place; {
		change, err := binary.ReadVarint(table)
		if err != nil || (change == 0 && end > 0) {
			break
		}
		length, err := binary.ReadUvarint(table)
		if err != nil {
			break
		}
		value += change
		end += length
	}
	return uint64(max(value, 0))
}

// stack returns the calls of the running goroutine. calls are those that WebAssembly knows.
func (t *goTable) stack(memory data, sp uint64, calls []int) (frames []Frame) {
	for i, n := range calls {
		function := t.function(uint64(firstGoFunction+n) << placeBits)
		frames = append(frames, t.frame(function, 0))
		if i > 0 {
			continue
		}
		// The innermost function may not have stored its stack pointer yet.
		for _, size := range []uint64{0, t.value(function, funcFrames, lastPlace)} {
			if callers := t.callers(memory, sp+size); callers != nil {
				return append(frames, callers...)
			}
		}
	}
	return frames // the runtime works on its own stack
}

// callers follows return addresses from sp on. It returns nil if they do not lead to the beginning of a goroutine.
func (t *goTable) callers(memory data, sp uint64) (frames []Frame) {
	for len(frames) < maxGoFrames {
		pc := memory.u64(sp)
		function := t.function(pc)
		if function == nil {
			return nil
		}
		frames = append(frames, t.frame(function, pc&lastPlace))
		if last := len(frames) - 1; frames[last].Function == "runtime.goexit" {
			return frames[:last]
		}
		sp += returnAddress + t.value(function, funcFrames, pc&lastPlace)
	}
	return frames
}

// frame describes a function that will go on at a place. What was inlined counts for the function around it.
func (t *goTable) frame(function data, place uint64) Frame {
	file := t.value(function, funcFiles, 0)
	f := Frame{
		Function: t.names.text(function.u32(funcName)),
		File:     t.files.text(t.units.u32(4 * (function.u32(funcUnit) + file))),
		First:    int(function.u32(funcFirstLine)),
	}
	f.Line = f.First
	for back := uint64(1); back <= min(place, maxInlinedPlaces); back++ { // the line of an inlined call comes before its code
		if t.value(function, funcFiles, place-back) == file {
			f.Line = int(t.value(function, funcLines, place-back))
			break
		}
	}
	path := goPackage(f.Function)
	within := func(root string) bool { return strings.HasPrefix(path+"/", root+"/") }
	switch {
	case within("github.com/guesthand/guesthand/abi"), within(t.module + "/guesthand"):
		f.Package = "guesthand"
	case path == "main", within(t.module):
		f.Own = true
	case within("internal/runtime"):
		f.Package = "runtime"
	default:
		f.Package = path
	}
	return f
}

func goPackage(function string) string {
	function, _, _ = strings.Cut(function, "[") // type arguments have packages too
	slash := strings.LastIndexByte(function, '/') + 1
	name, _, found := strings.Cut(function[slash:], ".")
	if !found { // written in assembly
		return "runtime"
	}
	return function[:slash] + strings.ReplaceAll(name, "%2e", ".")
}
