package bulk

import (
	"math/big"
	"testing"
)

func TestPrime(t *testing.T) {
	w, _ := worker(t, 1<<20)
	// The last one passes Miller-Rabin for all bases up to 31.
	for n, want := range map[int64]byte{0: 0, 1: 0, 2: 1, 561: 0, 1<<61 - 1: 1, 3825123056546413051: 0} {
		if got := must(t, w, "prime 8", big.NewInt(n).Bytes()); got[0] != want {
			t.Errorf("prime %d = %d, want %d", n, got, want)
		}
	}
	for request, size := range map[string]int{"prime 9": 1, "prime 8": 513} {
		if _, err := w.Do([]byte(request), make([]byte, size)); err == nil {
			t.Errorf("%s with %d bytes is accepted", request, size)
		}
	}
}
