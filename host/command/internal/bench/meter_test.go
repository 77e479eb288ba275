package bench

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

// Percentiles cover exactly the requested messages, and the largest value is that of the last message.
func TestBenchPercentiles(t *testing.T) {
	m := newMeter("bench-x", 300)
	for i := range m.samples {
		m.samples[i].sent.Store(int64(1000 * (i + 1)))
		m.samples[i].started.Store(int64(1000*(i+1)) + int64(i-100+1)*1e6)
	}
	got := m.percentiles(100, 100, func(s *sample) int64 { return s.started.Load() - s.sent.Load() })
	if want := (times{P50: 50, P90: 90, P99: 99, Max: 100}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if s := m.of(&drivers.Delivery{ID: m.id(299)}); s != &m.samples[299] {
		t.Error("a message is not found by its id")
	}
	for _, id := range []string{"", "short", "bench-x-000000300", "01a22e9b-7f10-7000-8000-00000000000x"} {
		if m.of(&drivers.Delivery{ID: id}) != nil {
			t.Errorf("%q is one of ours", id)
		}
	}
}
