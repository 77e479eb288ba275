package draws

import (
	"encoding/binary"
	"slices"
	"testing"
)

const firstKey, secondKey = 1<<64 - 2, 0x1122334455667788 // the count wraps around

func keys(count uint64) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, firstKey+count), secondKey)
}

func TestFindHashKeys(t *testing.T) {
	rust := []byte("library/std/src/")
	draw := Draw{Bytes: keys(0)}
	for name, c := range map[string]struct {
		memory [][]byte
		draw   Draw
		want   []uint32
	}{
		"one table":                {[][]byte{keys(0), keys(1), rust}, draw, []uint32{16}},
		"a copy on the stack":      {[][]byte{keys(3), rust, keys(0), keys(2), keys(3), keys(1)}, draw, []uint32{0, 64}},
		"at the end of the memory": {[][]byte{rust, keys(1)}, draw, []uint32{16}},
		"an id that only lies":     {[][]byte{rust, keys(0), keys(0)}, draw, nil},
		"half of it in other data": {[][]byte{rust, keys(1 << 32)}, draw, nil},
		"very many copies":         {[][]byte{rust, slices.Repeat(keys(1), 33)}, draw, nil},
		"another language":         {[][]byte{keys(0), keys(1)}, draw, nil},
		"a script's draw":          {[][]byte{rust, keys(1)}, Draw{Bytes: keys(0), Site: Site{{Place: "job.py:1"}}}, nil},
		"a longer key":             {[][]byte{rust, keys(1), keys(0)}, Draw{Bytes: slices.Concat(keys(0), keys(0))}, nil},
	} {
		if got := FindHashKeys(slices.Concat(c.memory...), c.draw); !slices.Equal(got, c.want) {
			t.Errorf("%s: FindHashKeys() = %v, want %v", name, got, c.want)
		}
	}
}

func TestSeedsAHash(t *testing.T) {
	withAHash := "src/ahash-0.8.12/src/random_state.rs"
	getrandom, box := Frame{"getrandom", "getrandom::fill"}, Frame{"once_cell", "<once_cell::race::once_box::OnceBox>::init"}
	named := Frame{"ahash", "ahash::random_state::get_fixed_seeds"}
	for name, c := range map[string]struct {
		memory string
		size   int
		site   Site
		want   bool
	}{
		"by its name":         {"", 64, Site{getrandom, named}, true},
		"inlined":             {withAHash, 64, Site{getrandom, box}, true},
		"another crate's box": {"", 64, Site{box}, false},
		"a key of that size":  {withAHash, 64, Site{getrandom, {Place: "handler::key"}, box}, false},
		"another size":        {withAHash, 32, Site{box}, false},
		"without names":       {withAHash, 64, nil, false},
	} {
		if got := SeedsAHash([]byte(c.memory), Draw{Bytes: make([]byte, c.size), Site: c.site}); got != c.want {
			t.Errorf("%s: SeedsAHash() = %v", name, got)
		}
	}
}

func TestHalting(t *testing.T) {
	noStack := func() []byte { return nil }
	for at, want := range map[int]int{1: 0, 2: 1, AtClock: 2, 3: 3} {
		log, steps := new(Log).Halting(at), 0
		func() {
			defer func() {
				if p := recover(); p != nil && p != ErrHalted {
					panic(p)
				}
			}()
			for ; steps < 2; steps++ {
				log.Drew(make([]byte, 8), noStack)
			}
			log.Clock(1, true, noStack)
			steps++
		}()
		if steps != want || !log.Halts() {
			t.Errorf("Halting(%d) ends the start after %d steps, want %d", at, steps, want)
		}
	}
}
