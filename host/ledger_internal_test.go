package host

import "testing"

func TestLedgerRoom(t *testing.T) {
	for memory, want := range map[uint64]int{256 << 20: 16 << 20, 1 << 40: 64 << 20} {
		if got := ledgerRoom(memory); got != want {
			t.Errorf("ledgerRoom(%d) = %d, want %d", memory, got, want)
		}
	}
}
