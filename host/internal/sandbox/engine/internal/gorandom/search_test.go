package gorandom_test

import (
	"encoding/binary"
	"os"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/gorandom"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// A hostile module can fill its memory with data that looks like a generator. Searching that takes about as
// much processor time as searching other memory.
func TestSearchForGeneratorsIsBounded(t *testing.T) {
	search := func(words ...uint32) time.Duration {
		memory := make([]byte, 0, 16<<20)
		for len(memory) < cap(memory) {
			for _, word := range words {
				memory = binary.LittleEndian.AppendUint32(memory, word)
			}
		}
		best := time.Hour
		for range 3 {
			start := hosttest.CPUTime()
			if _, err := gorandom.Find(memory, gorandom.Seed{1}); err == nil {
				t.Fatal("found generators")
			}
			best = min(best, hosttest.CPUTime()-start)
		}
		return best
	}
	ordinary, hostile := search(1, 1), search(4, 32)
	if hostile > 50*ordinary {
		t.Errorf("searching took %s, and %s in other memory", hostile, ordinary)
	}
}
