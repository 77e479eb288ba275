package image

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/space"
)

// After restoring, a space equals the image, whatever was written to it and however much it grew. The test uses
// all ways of restoring: with the pagemap, with a mirror, and by dropping all pages.
func TestRestoreIsExact(t *testing.T) {
	if err := pagemap.check(); err != nil {
		t.Fatalf("no pagemap: %v", err)
	}
	scans := pagemap.scans
	t.Run("read", func(t *testing.T) { pagemap.scans = false; restoreIsExact(t, false) })
	if pagemap.scans = scans; scans {
		t.Run("scan", func(t *testing.T) { restoreIsExact(t, false) })
	}
	t.Run("mirror", func(t *testing.T) { restoreIsExact(t, true) })
}

// spaceOf returns a space with an image of memory, which may grow to maximum bytes.
func spaceOf(t *testing.T, memory []byte, maximum uint64) *mapped {
	t.Helper()
	i, err := New(memory, maximum)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(i.Free)
	s, err := i.NewSpace()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Free)
	return s.(*mapped)
}

func restoreIsExact(t *testing.T, mirror bool) {
	r := rand.New(rand.NewPCG(1, 2))
	memory := make([]byte, maxMirror+pageSize)
	if mirror {
		memory = memory[:maxMirror]
	}
	for range 40 { // so that many pages stay blank
		memory[r.IntN(len(memory))] = byte(r.Uint32())
	}
	s := spaceOf(t, memory, 100*pageSize)
	for round := range 400 {
		size := uint64(len(memory) + r.IntN(3)*pageSize)
		if round%50 == 0 {
			size = 60 * pageSize // so large that it is not searched
		}
		b := s.Resize(size)
		for range r.IntN(8) {
			b[r.IntN(len(b))] = byte(r.Uint32())
		}
		if round%100 == 7 {
			for p := 0; p < len(b); p += osPage { // so many that all pages are dropped
				b[p] = 0xff
			}
		}
		if mirror { // a guest that knows which byte the host changes
			b[r.IntN(len(memory)/osPage)*(osPage+64)] ^= 0xff
		}
		var err error
		switch {
		case mirror && s.mirror == nil && size == s.image.size:
			err = s.addMirror()
		case round%3 == 0:
			err = s.drop()
		default:
			err = s.Restore()
		}
		if err != nil {
			t.Fatal(err)
		}
		all := s.b[:s.usable]
		if !bytes.Equal(all[:len(memory)], memory) || bytes.Count(all[len(memory):], []byte{0}) != len(all)-len(memory) {
			t.Fatalf("round %d: %d bytes are not as in the image", round, size)
		}
	}
}

// A busy instance gets a mirror, which shows exactly the written pages.
func TestBusySpaceGetsMirror(t *testing.T) {
	s := spaceOf(t, make([]byte, 2*pageSize), 2*pageSize)
	for runs := 0; s.mirror == nil; runs++ {
		s.b[1] = 1
		if err := s.Restore(); err != nil || s.b[1] != 0 || runs > 1000*busyRuns {
			t.Fatalf("after %d runs without a mirror: byte %d, %v", runs, s.b[1], err)
		}
	}
	s.b[pageSize] = 1
	if n := s.putBackByMirror(); n != 1 || s.b[pageSize] != 0 {
		t.Errorf("%d pages put back for one that was written", n)
	}
}

// Restoring copies the pages that the last message wrote, not all that any message ever wrote.
func TestRestoreForgets(t *testing.T) {
	memory := make([]byte, 64*pageSize)
	s := spaceOf(t, memory, uint64(len(memory)))
	b := s.Resize(uint64(len(memory)))
	for p := 0; p < len(b); p += osPage {
		b[p] = 1
	}
	for range manyPages/1024 + 1 {
		if err := s.Restore(); err != nil {
			t.Fatal(err)
		}
	}
	b[0] = 1
	if n, err := s.putBack(uint64(len(b))); err != nil || n > 1 {
		t.Errorf("%d pages put back for one that was written, %v", n, err)
	}
}

// Pages that every message changes stay with the instance, so that they cost no more page faults.
func TestRestoreKeepsSteadyPages(t *testing.T) {
	const pages = 64
	for _, fill := range []byte{0, 7} {
		memory := bytes.Repeat([]byte{fill}, pages*osPage)
		s := spaceOf(t, memory, uint64(len(memory)))
		run := func(writes int) (kept int) {
			for p := range writes {
				s.b[p*osPage+p]++
			}
			if err := s.Restore(); err != nil || !bytes.Equal(s.Bytes(), memory) {
				t.Fatalf("the space differs from its image, or: %v", err)
			}
			return int(s.Measure()) / osPage
		}
		for n := range 2 * manyPages / pages {
			if kept := run(pages); kept != pages {
				t.Fatalf("image of %ds: run %d keeps %d of its %d pages", fill, n, kept, pages)
			}
		}
		for range manyPages / pages {
			run(pages / 4)
		}
		if kept := run(pages / 4); kept != pages/4 {
			t.Errorf("image of %ds: %d pages are kept for runs that write %d", fill, kept, pages/4)
		}
	}
}

// An image is made without reading pages that were never written. Reading them would make the system provide them.
func TestImageOfWrittenPages(t *testing.T) {
	if err := pagemap.check(); err != nil {
		t.Fatalf("no pagemap: %v", err)
	}
	mapped := space.New(100*pageSize, false)
	defer mapped.Free()
	memory := mapped.Resize(64 * pageSize)
	memory[3*osPage], memory[4*osPage], memory[len(memory)-1] = 1, 2, 3
	i, err := New(memory, uint64(len(memory)))
	if err != nil {
		t.Fatal(err)
	}
	defer i.Free()
	want := []span{{3 * osPage, 2 * osPage}, {len(memory) - osPage, osPage}}
	if got := writtenPages(memory); !slices.Equal(got, want) {
		t.Errorf("written: %v, want %v", got, want)
	}
	if i.kept != 3 || !bytes.Equal(i.view, memory) {
		t.Errorf("the image keeps %d pages, want 3, or differs from the memory", i.kept)
	}
}

// Python writes thousands of pages in each run, and leaves most as they were: it only counts references. They stay with
// the instance, also if its memory grows, and the budget is told. They go when runs no longer write them.
func TestRestoreKeepsPagesOfLargeRuns(t *testing.T) {
	const pages = 2208
	for _, growth := range []int{0, 2 * longTail} {
		size := uint64(pages*osPage + growth)
		s := spaceOf(t, make([]byte, pages*osPage), size)
		run := func(writes int) (kept int) {
			b := s.Resize(size)
			clear(b[:writes*osPage])
			if err := s.Restore(); err != nil || s.Written() < uint64(writes*osPage) {
				t.Fatalf("Restore() = %v, and counts %d bytes for %d pages", err, s.Written(), writes)
			}
			return int(s.Measure()) / osPage
		}
		drops := 0
		for range fewRuns {
			if run(pages) < pages {
				drops++
			}
		}
		if drops > 1 {
			t.Errorf("growth of %d: pages were dropped %d times in %d runs, want once", growth, drops, fewRuns)
		}
		for range fewRuns {
			run(1)
		}
		if kept := run(1); kept != 1 {
			t.Errorf("growth of %d: %d pages are kept for runs that write one", growth, kept)
		}
	}
}
