package compile

import (
	"bytes"
	_ "embed"
	"encoding/gob"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// metered is a module as the cache keeps it, so that the next process need not read, optimize and meter it. Its file has the
// exported fields as a gob, then the bytes of the data segments, and then the module.
type metered struct {
	Facts
	Trial string   // the key of the trial that knows where the machine code is
	Spans []uint32 // the offset and the size of each data segment. A Go module has so many that gob would be slow.

	wasm []byte
}

// These two files decide what a metered module is. After a change to them, the kept ones are no longer found.
var (
	//go:embed code.go
	codeSource []byte
	//go:embed metered.go
	meteredSource []byte
)

func revision() string {
	return fmt.Sprint(crc32.ChecksumIEEE(codeSource), crc32.ChecksumIEEE(meteredSource))
}

func (s *Store) meteredKey(k codeKey) string {
	return codecache.MeteredKey(k.core, k.level, fmt.Sprintln(s.Revision, s.Every, k.depth))
}

// keep gives the cache the metered form of c, whose machine code is there by now.
func (s *Store) keep(c *Code, core, wasm []byte) {
	if !s.Cache.Keeps(core) {
		return
	}
	m := metered{Facts: c.Facts, Trial: codecache.TrialKey(core, c.key.depth, c.key.level), wasm: wasm}
	content, err := m.encode()
	if err != nil {
		s.logger.Warn("could not encode a metered module, metering it again at the next start", logkey.Error, err)
		return
	}
	s.Cache.KeepMetered(s.meteredKey(c.key), content)
}

// kept returns the metered module of a key, or nil if the cache has none that can be used.
func (s *Store) kept(k codeKey) *metered { return decodeMetered(s.Cache.Metered(s.meteredKey(k))) }

func (m metered) encode() ([]byte, error) {
	var parts [][]byte
	for _, d := range m.Data {
		m.Spans = append(m.Spans, d.Offset, uint32(len(d.Init)))
		parts = append(parts, d.Init)
	}
	m.Data = nil
	var head bytes.Buffer
	if err := gob.NewEncoder(&head).Encode(m); err != nil {
		return nil, err
	}
	return slices.Concat(head.Bytes(), slices.Concat(parts...), m.wasm), nil
}

// decodeMetered returns nil for anything that encode has not made.
func decodeMetered(content []byte) *metered {
	var m metered
	rest := bytes.NewBuffer(content)
	if len(content) == 0 || gob.NewDecoder(rest).Decode(&m) != nil || len(m.Spans)%2 != 0 {
		return nil
	}
	size := uint64(0)
	for span := range slices.Chunk(m.Spans, 2) {
		size += uint64(span[1])
	}
	if size > uint64(rest.Len()) {
		return nil
	}
	data := bytes.Clone(rest.Next(int(size))) // it outlives the module's bytes
	m.Data = slices.Grow(m.Data, len(m.Spans)/2)
	for span := range slices.Chunk(m.Spans, 2) {
		m.Data = append(m.Data, rewrite.Segment{Offset: span[0], Init: data[:span[1]]})
		data = data[span[1]:]
	}
	m.Spans = nil
	m.wasm = rest.Bytes()
	return &m
}
