package embeddeddriver

import (
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/natsdriver"
)

func TestDeletionsAreForgotten(t *testing.T) {
	s := &shadowStream{dir: t.TempDir()}
	for seq := range 4 {
		if err := s.addDeletions([]deletion{{natsdriver.Deletion{Stream: "s", Seq: uint64(seq)}, time.Unix(int64(seq), 0)}}); err != nil {
			t.Fatal(err)
		}
	}
	for at, want := range [][]uint64{{0, 1, 2, 3}, {2, 3}, {3}, nil} {
		if err := s.trimDeletions(time.Unix(int64(at), 0)); err != nil {
			t.Fatal(err)
		}
		all, err := s.loadDeletions()
		var got []uint64
		for _, d := range all {
			got = append(got, d.Seq)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("at second %d, loadDeletions() = %v, %v, want %v", at, got, err, want)
		}
	}
}
