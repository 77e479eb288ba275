package engine

import (
	"slices"
	"testing"
)

// The order bounds the effort of base.fits.
func TestBaseKeepsTheOrderOfItsReads(t *testing.T) {
	own := keepSections(map[string][]byte{"library": []byte("hostile")})
	reads := &baseReads{own: own, seen: map[string]bool{}}
	for _, name := range []string{"library", "z", "library", "a"} {
		reads.attribute(nil, []byte("section."+name))
	}
	if want := []sectionRead{{"library", own["library"]}, {name: "z"}, {name: "a"}}; !slices.Equal(reads.read, want) {
		t.Errorf("the reads are %v, want %v", reads.read, want)
	}
}
