package memo

import "testing"

func TestMapIsBounded(t *testing.T) {
	var m Map[int, int]
	for key := range Max + 10 {
		m.Set(key, -key)
		if got, known := m.Get(key); !known || got != -key {
			t.Fatalf("Get(%d) = %d, %v", key, got, known)
		}
	}
	if _, known := m.Get(-1); known || len(m.all) != Max {
		t.Errorf("the map has %d results, and knows one that was never set: %v", len(m.all), known)
	}
}
