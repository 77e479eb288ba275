package rewrite

import "slices"

// signature is what an instruction does to the operand stack. All references count as typeFuncref.
type signature struct {
	pops   int
	result byte // typeEmpty if there is none
}

// signatureOf is for instructions whose signature follows from their opcode.
func signatureOf(op byte, immediates []byte) signature {
	switch op {
	case opPrefixMisc:
		return miscSignatures[immediates[0]&0x7f]
	case opPrefixVec:
		return vectorSignatures[immediates[0]]
	}
	return plainSignatures[op]
}

type signatures [256]signature

func (s *signatures) set(pops int, result byte, ops ...[]byte) {
	for _, list := range ops {
		for _, op := range list {
			s[op] = signature{pops, result}
		}
	}
}

var allBytes = func() (all [256]byte) {
	for i := range all {
		all[i] = byte(i)
	}
	return all
}()

// span returns the bytes from first to last, without an allocation. The caller must not change them.
func span(first, last byte) []byte { return slices.Clip(allBytes[first : int(last)+1]) }

var plainSignatures = func() (s signatures) {
	s.set(0, typeEmpty, []byte{opNop})
	s.set(1, typeEmpty, []byte{opBrIf, opDrop, opLocalSet, opGlobalSet})
	s.set(2, typeEmpty, []byte{opTableSet}, span(opFirstStore, opLastStore))
	s.set(0, typeFuncref, []byte{opRefNull, opRefFunc})
	s.set(1, typeFuncref, []byte{opTableGet})
	s.set(0, typeI32, []byte{opI32Const, opMemorySize})
	s.set(0, typeI64, []byte{opI64Const})
	s.set(0, typeF32, []byte{opF32Const})
	s.set(0, typeF64, []byte{opF64Const})
	s.set(1, typeI32, []byte{opMemoryGrow, opI32Eqz, opI64Eqz, opRefIsNull})
	// Loads, arithmetic and conversions.
	s.set(1, typeI32, []byte{0x28, opI32FromF32}, span(0x2c, 0x2f), span(0x67, 0x69), span(0xa7, 0xab), span(0xc0, 0xc1))
	s.set(1, typeI64, []byte{0x29, opI64FromF64}, span(0x30, 0x35), span(0x79, 0x7b), span(0xac, 0xb1), span(0xc2, 0xc4))
	s.set(1, typeF32, []byte{0x2a, opF32FromI32}, span(0x8b, 0x91), span(0xb2, 0xb6))
	s.set(1, typeF64, []byte{0x2b, opF64FromI64}, span(0x99, 0x9f), span(0xb7, 0xbb))
	// Comparisons and arithmetic.
	s.set(2, typeI32, span(0x46, 0x4f), span(0x51, 0x66), span(0x6a, 0x78))
	s.set(2, typeI64, span(0x7c, 0x8a))
	s.set(2, typeF32, span(0x92, 0x98))
	s.set(2, typeF64, span(0xa0, 0xa6))
	return s
}()

var miscSignatures = func() (s signatures) {
	s.set(1, typeI32, span(0, 3)) // saturating truncation
	s.set(1, typeI64, span(4, 7))
	s.set(3, typeEmpty, []byte{8, miscMemoryCopy, miscMemoryFill, 12, 14, 17}) // init, copy and fill
	s.set(0, typeEmpty, []byte{9, 13})                                         // drops
	s.set(2, typeI32, []byte{15})                                              // table.grow
	s.set(0, typeI32, []byte{16})                                              // table.size
	return s
}()

var vectorSignatures = func() (s signatures) {
	s.set(2, typeV128, span(0x00, 0xff)) // most are like this
	s.set(0, typeV128, []byte{vecConst})
	s.set(3, typeV128, []byte{0x52})                                         // bitselect
	s.set(2, typeEmpty, []byte{0x0b}, span(0x58, 0x5b))                      // stores
	s.set(1, typeV128, span(0x00, 0x0a), span(0x5c, 0x5d), span(0x0f, 0x14)) // loads and splats
	// not, abs, neg, popcnt and sqrt; rounding; extensions; conversions.
	s.set(1, typeV128, []byte{0x4d, 0x60, 0x61, 0x62, 0x80, 0x81, 0xa0, 0xa1, 0xc0, 0xc1, 0xe0, 0xe1, 0xe3, 0xec, 0xed, 0xef})
	s.set(1, typeV128, span(0x67, 0x6a), []byte{0x74, 0x75, 0x7a, 0x94})
	s.set(1, typeV128, span(0x7c, 0x7f), span(0x87, 0x8a), span(0xa7, 0xaa), span(0xc7, 0xca))
	s.set(1, typeV128, span(0x5e, 0x5f), span(0xf8, 0xff))
	// any_true, all_true and bitmask; lanes.
	s.set(1, typeI32, []byte{0x53, 0x63, 0x64, 0x83, 0x84, 0xa3, 0xa4, 0xc3, 0xc4})
	s.set(1, typeI32, []byte{0x15, 0x16, 0x18, 0x19, 0x1b})
	s.set(1, typeI64, []byte{0x1d})
	s.set(1, typeF32, []byte{0x1f})
	s.set(1, typeF64, []byte{0x21})
	return s
}()
