package space

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// Neither a mapping nor the heap may take the address space that Go's runtime needs. The limit stays for the whole process.
func TestSpaceLeavesRoomForTheHeap(t *testing.T) {
	const room = 1 << 30
	sizes, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	var pages uint64
	if _, err := fmt.Sscan(string(sizes), &pages); err != nil {
		t.Fatal(err)
	}
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_AS, &limit); err != nil {
		t.Fatal(err)
	}
	limit.Cur = pages*uint64(os.Getpagesize()) + room
	if err := unix.Setrlimit(unix.RLIMIT_AS, &limit); err != nil {
		t.Fatal(err)
	}
	half, most := New(room/2, false), New(room/2-64<<20, false)
	defer half.Free()
	if _, ok := half.(*mapped); !ok {
		t.Errorf("half of the room is a %T, want a mapping", half)
	}
	if most.Resize(1<<20) == nil || most.Resize(room/2-64<<20) != nil {
		t.Errorf("a %T must grow a little, but not into the heap's reserve", most)
	}
}
