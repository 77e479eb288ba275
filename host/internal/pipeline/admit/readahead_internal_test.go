package admit

import (
	"testing"
	"time"
)

func TestReadAheadOfLargeMessages(t *testing.T) {
	for payload, want := range map[int]int{0: maxAhead, 1 << 10: maxAhead, 1 << 20: 32, 64 << 20: 0} {
		r := readAhead{lease: time.Minute}
		r.average.add(time.Microsecond)
		for range 20 {
			n := 16 + r.size(16)
			r.received(n, 0, n*payload)
		}
		if got := r.size(16); got != want {
			t.Errorf("payloads of %d bytes: %d messages, want %d", payload, got, want)
		}
	}
}
