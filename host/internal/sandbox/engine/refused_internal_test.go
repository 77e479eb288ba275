package engine

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/space"
)

// exhausted is the memory of a system that has no more.
type exhausted struct{ space.Space }

func (exhausted) Resize(uint64) []byte { return nil }

// Memory that the system refuses is a shortage of the host. Only memory beyond its own limit counts against a handler.
func TestSystemRefusesMemory(t *testing.T) {
	for size, starved := range map[uint64]bool{pageSize: true, 3 * pageSize: false} {
		l := &linearMemory{limit: 2 * pageSize, gate: &memoryGate{}, reserved: 1 << 30, space: exhausted{}}
		if l.Reallocate(size) != nil || l.hostFull != starved || l.overLimit == starved {
			t.Errorf("%d bytes: starved %t, refused %t", size, l.hostFull, l.overLimit)
		}
	}
}
