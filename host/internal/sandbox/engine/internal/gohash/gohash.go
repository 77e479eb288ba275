// Package gohash does the work of the block functions of a Go guest's hashes. It moves the guest's state into the
// host's hash and back, in the form of MarshalBinary: four bytes that name the hash, and then its words in
// big-endian order.
package gohash

import (
	"crypto"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding"
	"encoding/binary"
	"hash"
	"hash/crc32"
	"slices"
)

type kind struct {
	make func() hash.Hash
	word int // bytes
	// The size and the CRC of the table of round constants, if the code has one. The same code with another table would
	// be another hash.
	table    uint64
	tableCRC uint32
}

var kinds = map[crypto.Hash]kind{
	crypto.MD5:    {make: md5.New, word: 4},
	crypto.SHA1:   {make: sha1.New, word: 4},
	crypto.SHA256: {make: sha256.New, word: 4, table: 64 * 4, tableCRC: 0x296fde2a},
	crypto.SHA512: {make: sha512.New, word: 8, table: 80 * 8, tableCRC: 0x217996d9},
}

// portion is the number of bytes that are hashed between two yields.
const portion = 64 << 10

// Blocks implements rewrite.HashName on a guest's memory. It calls yield before each portion. If it returns false,
// it has changed nothing, and the guest does the work itself: so bad arguments end as they would without the host.
func Blocks(memory []byte, which crypto.Hash, table, arguments uint64, yield func()) bool {
	k, ok := kinds[which]
	read := func(at, size uint64) []byte {
		ok = ok && at <= uint64(len(memory)) && size <= uint64(len(memory))-at
		if !ok {
			return nil
		}
		return memory[at:][:size]
	}
	args, constants := read(arguments, 24), read(table, k.table)
	if !ok || crc32.ChecksumIEEE(constants) != k.tableCRC {
		return false
	}
	h := k.make()
	state := read(binary.LittleEndian.Uint64(args), uint64(h.Size()))
	data := read(binary.LittleEndian.Uint64(args[8:]), binary.LittleEndian.Uint64(args[16:]))
	return ok && k.advance(h, state, data, yield) == nil // in the mode fips140=only, MD5 and SHA-1 refuse to work
}

// advance hashes the whole blocks of data into state.
func (k kind) advance(h hash.Hash, state, data []byte, yield func()) error {
	const name = 4
	saved, err := h.(encoding.BinaryMarshaler).MarshalBinary()
	if err != nil {
		return err
	}
	k.swap(saved[name:][:len(state)], state)
	if err := h.(encoding.BinaryUnmarshaler).UnmarshalBinary(saved); err != nil {
		return err
	}
	for part := range slices.Chunk(data, portion) {
		yield()
		if _, err := h.Write(part); err != nil {
			return err
		}
	}
	if saved, err = h.(encoding.BinaryAppender).AppendBinary(saved[:0]); err != nil {
		return err
	}
	k.swap(state, saved[name:])
	return nil
}

// swap fills to with words of the other byte order.
func (k kind) swap(to, from []byte) {
	for i := range to {
		to[i] = from[i^(k.word-1)]
	}
}
