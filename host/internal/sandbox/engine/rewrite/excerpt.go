package rewrite

import "slices"

// Sizes are those of a module's parts, in bytes.
type Sizes struct {
	Core    uint64 // all but the custom sections
	Code    uint64
	Largest uint64 // function
}

// SizesOf measures a module. What is damaged counts as nothing.
func SizesOf(wasm []byte) (s Sizes) {
	secs, _ := split(wasm) // a damaged module has none, and is refused later
	for _, sec := range secs {
		if sec.id != secCustom {
			s.Core += uint64(len(sec.raw))
		}
		if sec.id == secCode {
			s.Code = uint64(len(sec.body))
			eachBody(sec, func(body []byte) { s.Largest = max(s.Largest, uint64(len(body))) })
		}
	}
	return s
}

func eachBody(code section, visit func(body []byte)) {
	r := code.reader()
	for n := r.count(1); n > 0 && r.err == nil; n-- {
		visit(r.bytes(r.count(1)))
	}
}

// emptyBody suits any type. Without its return, the optimizer would remove the code after each call.
var emptyBody = []byte{0, opUnreachable, opReturn, opEnd}

// Excerpt returns a core module in which only some functions keep their code, and the size of that code. It is for
// finding out what compiling costs, and cannot run.
func Excerpt(core []byte, keep func(index, size int) bool) (excerpt []byte, kept int) {
	secs, _ := split(core) // as in SizesOf
	parts := [][]byte{[]byte(Header)}
	for _, sec := range secs {
		if sec.id != secCode {
			parts = append(parts, sec.raw)
			continue
		}
		var code []byte
		count := 0
		eachBody(sec, func(body []byte) {
			if keep(count, len(body)) {
				kept += len(body)
			} else {
				body = emptyBody
			}
			code = append(appendU32(code, uint32(len(body))), body...)
			count++
		})
		parts = append(parts, appendSection(nil, secCode, count, code))
	}
	return slices.Concat(parts...), kept
}
