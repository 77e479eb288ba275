package queuetest

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

// DeadPagesAreBounded buries small messages, then 20 MiB of large ones, and asks for all dead letters at once. It fails if a page has
// far more than FetchBytes, if the driver fetches or holds far more, or if a letter is skipped or changed, also by a replay. The test
// must not run beside others, because it measures the heap.
func DeadPagesAreBounded(t testing.TB, q drivers.Queue, size int) {
	t.Helper()
	const small, slack = 50, 8 << 20
	payloads := map[string][]byte{}
	var ms []drivers.Message
	for i := range small + 20<<20/size {
		id := fmt.Sprintf("%04d", i)
		payloads[id] = []byte(id)
		if i >= small {
			payloads[id] = bytes.Repeat([]byte(id), size/len(id))
		}
		ms = append(ms, drivers.Message{ID: id, Payload: payloads[id]})
	}
	for some := range slices.Chunk(ms, small) {
		buryMessages(t, q, some)
	}
	dead := q.(drivers.DeadLetters)
	before := heap()
	var entries []string
	seen := map[string]bool{}
	for after := ""; ; after = entries[len(entries)-1] {
		allocated := allocatedBytes()
		page, err := dead.ListDead(t.Context(), after, 1000)
		allocated = allocatedBytes() - allocated
		if err != nil {
			t.Fatal(err)
		}
		if len(page) == 0 {
			break
		}
		if q.Info().Caps.BrowseDead && allocated > slack {
			t.Errorf("a page of %d letters has allocated %d MiB", len(page), allocated>>20)
		}
		if grown := heap() - before; grown > slack {
			t.Fatalf("with a page of %d letters, the heap has grown by %d MiB", len(page), grown>>20)
		}
		filled := 0
		for _, l := range page {
			if filled >= FetchBytes || seen[l.ID] || !bytes.Equal(l.Payload, payloads[l.ID]) {
				t.Fatalf("letter %s comes after %d bytes of its page, comes again, or has another payload", l.ID, filled)
			}
			filled += len(l.Payload)
			seen[l.ID] = true
			entries = append(entries, l.Entry)
		}
	}
	if len(seen) != len(payloads) {
		t.Fatalf("listed %d dead letters, want %d", len(seen), len(payloads))
	}
	slices.Reverse(entries) // so that a broker that cannot browse holds all letters
	for _, entry := range entries[:len(entries)-small] {
		letters, err := dead.GetDead(t.Context(), entry)
		if err != nil || len(letters) != 1 || !bytes.Equal(letters[0].Payload, payloads[letters[0].ID]) {
			t.Fatalf("GetDead(%q) = %d letters, %v; want one with its payload", entry, len(letters), err)
		}
	}
	const replayed = 20
	Replay(t, q, entries[:replayed])
	for _, d := range Take(t, q, replayed) {
		if !bytes.Equal(d.Payload, payloads[d.ID]) {
			t.Errorf("message %s is replayed with %d bytes, want its payload of %d", d.ID, len(d.Payload), len(payloads[d.ID]))
		}
	}
}

func allocatedBytes() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}
