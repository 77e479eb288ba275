package rewrite

import (
	"crypto"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
)

// blockFunctions are the functions blockGeneric(*digest, []byte) of Go's hashes. Most modules have no names, so the
// functions are known by their number of steps and their fingerprint. TestGoQuickTests prints both if they change.
var blockFunctions = []struct {
	hash        crypto.Hash
	steps       int
	fingerprint string
}{
	// Go 1.26
	{crypto.MD5, 1621, "c09d929c622b872fe4d1a814a0c2abb1"},
	{crypto.SHA1, 856, "5aebd72057a7bc21a48184fb97c6431c"},
	{crypto.SHA256, 608, "78751f571b7f0e013778965a3cb9c69e"},
	{crypto.SHA512, 602, "26ca32d084d2f9163395fbe39d8e7829"},
	// Go 1.27
	{crypto.MD5, 1624, "44099481db5751820e2ee1d75cabbedc"},
	{crypto.SHA1, 830, "86ceaa1e3143c04c6a8da1a7553e275f"},
	{crypto.SHA256, 604, "1fa8e0eb79c5f86e1bd3c315bb31ed87"},
	{crypto.SHA512, 598, "d5e753ed90e018fcb1a291c57a661c8d"},
}

// firstGoFunc is the number of a module's first function in Go's return addresses.
const firstGoFunc = 0x1000

// fingerprint returns a checksum of the decoded function i without what the linker fills in, and the address of the
// data that the function uses.
func (o *optimizer) fingerprint(i int) (sum string, data int64) {
	var d []byte
	for _, s := range o.code {
		switch {
		case s.size != 0:
			d = append(d, o.original(s)...)
			continue
		case s.op == opCall, s.op == opI64Const && s.n>>16 == firstGoFunc+int64(i):
			s.n = 0
		case s.op == opI64Const && s.n > PageSize && s.n < int64(o.m.memories[0].min)*PageSize && (data == 0 || data == s.n):
			data, s.n = s.n, anything
		}
		d = binary.AppendVarint(append(d, s.op), s.n)
	}
	digest := sha256.Sum256(d)
	return hex.EncodeToString(digest[:16]), data
}

// hashCall returns the steps that push the first two arguments of HashName, or nil if the decoded function i is none
// of blockFunctions.
func (o *optimizer) hashCall(i int) []step {
	for _, known := range blockFunctions {
		if known.steps != len(o.code) {
			continue
		}
		if sum, data := o.fingerprint(i); sum == known.fingerprint {
			return []step{with(opI32Const, int64(known.hash)), with(opI32Const, int64(int32(data)))}
		}
	}
	return nil
}

// appendHashCall lets a block function return early if the host has done its work. It follows the function's check
// of its stack, so the stack grows at the same moments as without it, and a recorded run finds the same addresses.
func (g *goFunc) appendHashCall(out []step) []step {
	if g.hash == nil {
		return out
	}
	arguments := with(opFrame, returnAddress+g.frame+returnAddress)
	return append(append(out, g.hash...), arguments, with(opCall, int64(g.m.allFuncs())),
		do(opIf), arguments, with(opGlobalSet, globalSP), do(opI32Const), do(opReturn), do(opEnd))
}

// appendWithHashStub appends the sections for code, and for one more function that stands for HashName. The stub
// returns 0, so the module also works without the host.
func (m *module) appendWithHashStub(d, code []byte) []byte {
	grown := func(id byte, item []byte) []byte {
		r := m.secs[id].reader()
		r.u32()
		return slices.Concat(r.rest(), item)
	}
	d = appendSection(d, secType, len(m.types)+1, grown(secType, []byte{0x60, 3, typeI32, typeI32, typeI32, 1, typeI32}))
	d = appendSection(d, secFunction, len(m.funcs)+1, grown(secFunction, appendU32(nil, uint32(len(m.types)))))
	return appendSection(d, secCode, len(m.funcs)+1, append(code, 4, 0, opI32Const, 0, opEnd))
}
