package image

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

type tally struct {
	grown    uint64
	mappings int
}

func (t *tally) GrowImage(size uint64) { t.grown += size }
func (t *tally) AddMappings(n int)     { t.mappings += n }

// layerOf changes the given pages in a space of the base, and adds a WebAssembly page. It returns the layer and its bytes.
func layerOf(t *testing.T, base *Image, account Account, value byte, pages ...int) (*Image, []byte) {
	t.Helper()
	s, err := base.NewSpace()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Free()
	memory := s.Resize(base.Size() + pageSize)
	for _, p := range append(pages, len(base.blank)+1) {
		memory[p*osPage+7] = value
	}
	clear(pageOf(memory, 1))
	memory[2*osPage]++ // a page that is written but not changed
	memory[2*osPage]--
	layer, err := base.Layer(memory, account)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(layer.Free)
	return layer, bytes.Clone(memory)
}

func newBase(t *testing.T, pages int) (*Image, []byte) {
	memory := make([]byte, pages*osPage)
	for p := range pages {
		if p%8 != 5 { // some stay blank
			memory[p*osPage] = byte(p%200 + 1)
		}
	}
	return spaceOf(t, memory, uint64(len(memory)+4*pageSize)).image, memory
}

// Each space of a layer has exactly that layer's bytes, before and after the layer copies its base. Nothing that a space
// writes reaches the base, another space or another layer.
func TestLayersAreApart(t *testing.T) {
	base, original := newBase(t, 128)
	var account tally
	one, wantOne := layerOf(t, base, &account, 0xaa, 0, 21, 40, 42, 127)
	two, wantTwo := layerOf(t, base, new(tally), 0xbb, 64)
	cost := one.Cost()
	if maximum := uint64(8 * osPage); cost > maximum {
		t.Errorf("a layer with 7 changed pages costs %d bytes, want at most %d", cost, maximum)
	}
	r := rand.New(rand.NewPCG(3, 4))
	var open []Space
	for n := range maxScattered + 2 {
		for name, tt := range map[string]struct {
			image *Image
			want  []byte
		}{"base": {base, original}, "first layer": {one, wantOne}, "second layer": {two, wantTwo}} {
			s, err := tt.image.NewSpace()
			if err != nil {
				t.Fatal(err)
			}
			open = append(open, s)
			for step, reset := range []func() error{func() error { return nil }, s.Restore, s.(*mapped).drop} {
				if err := reset(); err != nil || !bytes.Equal(s.Bytes(), tt.want) || !tt.image.Same(s.Bytes()) {
					t.Fatalf("space %d of the %s differs from its image at step %d (error %v)", n, name, step, err)
				}
				for range 100 {
					s.Bytes()[r.IntN(len(tt.want))] = 0xff
				}
			}
		}
		if copied := account.grown > 0; copied != (n >= maxScattered) {
			t.Errorf("with %d spaces, the layer has copied its base: %t", n+1, copied)
		}
	}
	if want := 2 * maxScattered * len(one.borrowed.runs); account.mappings != want || want == 0 {
		t.Errorf("the account has %d mappings, want %d", account.mappings, want)
	}
	for _, s := range open {
		s.Free()
	}
	if account.mappings != 0 || one.Cost() != cost+account.grown {
		t.Errorf("in the end the account has %d mappings and the layer costs %d, want 0 and %d", account.mappings, one.Cost(), cost+account.grown)
	}
}

func TestLayerTakesFewMappings(t *testing.T) {
	base, _ := newBase(t, 1024)
	var changed []int
	for p := 0; p < 1024; p += 8 {
		changed = append(changed, p)
	}
	layer, want := layerOf(t, base, new(tally), 0xaa, changed...)
	s, err := layer.NewSpace()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Free()
	if runs := len(layer.borrowed.runs); runs != maxBorrowed || !bytes.Equal(s.Bytes(), want) {
		t.Errorf("a layer with 128 unchanged runs maps %d, want %d and its own bytes", runs, maxBorrowed)
	}
}

func TestLayerIsReadAsItWasWritten(t *testing.T) {
	base, _ := newBase(t, 128)
	layer, want := layerOf(t, base, new(tally), 0xaa, 0, 21, 40, 42, 127)
	layout, size := layer.Layout()
	var pages bytes.Buffer
	if n, err := layer.WriteTo(&pages); err != nil || n != size || uint64(n) != layer.Cost() {
		t.Fatalf("WriteTo() = %d, %v; Layout says %d, and Cost %d", n, err, size, layer.Cost())
	}
	if _, err := Read(layout, bytes.NewReader(pages.Bytes()[:size-1]), layer.maximum, base, new(tally)); err == nil {
		t.Error("Read accepts too few bytes")
	}
	if _, err := Read(layout, bytes.NewReader(pages.Bytes()), layer.maximum, nil, new(tally)); err == nil {
		t.Error("Read accepts a layer without its base")
	}
	read, err := Read(layout, &pages, layer.maximum, base, new(tally))
	if err != nil {
		t.Fatal(err)
	}
	defer read.Free()
	if read.Cost() != layer.Cost() {
		t.Errorf("it costs %d bytes, want %d", read.Cost(), layer.Cost())
	}
	for n := range maxScattered + 2 {
		s, err := read.NewSpace()
		if err != nil {
			t.Fatal(err)
		}
		defer s.Free()
		clear(s.Bytes())
		if err := s.Restore(); err != nil || !bytes.Equal(s.Bytes(), want) {
			t.Errorf("space %d differs from the layer after its restore (%v)", n, err)
		}
	}
}
