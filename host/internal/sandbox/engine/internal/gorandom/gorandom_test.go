package gorandom

import (
	"encoding/binary"
	"reflect"
	"slices"
	"testing"
)

// The cheap generators are found in the layout of each version of Go, and in no other.
func TestFindCheap(t *testing.T) {
	first := [2]uint64{0x0123456789abcdef, 0xfedcba9876543210}
	for name, c := range map[string]struct {
		words []uint64
		want  []uint32
	}{
		"Go 1.26": {[]uint64{0, first[0], 0}, []uint32{8}},
		"Go 1.27": {[]uint64{0, uint64(uint32(first[0]) + 0x53c5ca59), first[1]}, []uint32{8, 16}},
		"unknown": {[]uint64{0, 1, 2}, nil},
		"cut off": {nil, nil},
	} {
		var memory []byte
		for _, w := range c.words {
			memory = binary.LittleEndian.AppendUint64(memory, w)
		}
		if got := findCheap(memory, 8, first); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestStoredGeneratorsComeBack(t *testing.T) {
	g := &Generators{chacha: 1, cheap: []uint32{2, 3}}
	r := &Renewal{Needed: true, generators: []generator{{pcg, 4}}, ahead: []span{{5, 6}}, machines: []span{{7, 8}},
		copies: []copied{{9, 10, 11}}, drawn: 12}
	for _, want := range []struct {
		g *Generators
		r *Renewal
	}{{}, {g, nil}, {g, &Renewal{}}, {g, r}} {
		if gotG, gotR := Store(want.g, want.r).Restore(); !reflect.DeepEqual(gotG, want.g) || !reflect.DeepEqual(gotR, want.r) {
			t.Errorf("got %+v and %+v, want %+v and %+v", gotG, gotR, want.g, want.r)
		}
	}
}
