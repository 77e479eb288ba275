package bulk

import (
	"errors"
	"fmt"
	"sync"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/space"
)

// reserve comes before each allocation whose size the guest decides.
func (w *Worker) reserve(size int) error {
	total := w.used + size + len(w.inflaters)*inflaterSize
	if total > w.limit {
		return fmt.Errorf("the result needs more than the handler's memory of %d MiB", w.limit>>20)
	}
	w.used += size
	w.run.Hold(total)
	return nil
}

// scratch is used again, because clearing and collecting a buffer costs as much as encrypting it.
type scratch [2 << 20]byte

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// room returns an empty slice for the answer. Its capacity may hold bytes of another run.
func (w *Worker) room(size int) ([]byte, error) {
	if err := w.reserve(size); err != nil {
		return nil, err
	}
	switch {
	case size < len(scratch{})/8:
		return make([]byte, 0, size), nil
	case size > len(scratch{}):
		return w.largeRoom(size)
	}
	w.borrowed = scratches.Get().(*scratch)
	return w.borrowed[:0:size], nil
}

// largeRoom returns an empty slice outside Go's heap, whose capacity begins with the answer so far. On the heap, each
// outgrown or delivered answer would stay until the next collection, and no run's account would have it.
func (w *Worker) largeRoom(size int) ([]byte, error) {
	if w.large == nil {
		w.large = space.New(uint64(w.limit+pageSize), false)
	}
	b := w.large.Resize(uint64(size+pageSize-1) / pageSize * pageSize)
	if b == nil {
		return nil, errors.New("the system has no memory for the result")
	}
	return b[:0:size], nil
}

// pageSize is the step by which a space grows.
const pageSize = 64 << 10

// forget frees the latest answer.
func (w *Worker) forget() {
	if w.borrowed != nil {
		scratches.Put(w.borrowed)
		w.borrowed = nil
	}
	if w.large != nil {
		w.large.Free()
		w.large = nil
	}
	w.used = 0
}

// output collects an answer whose size is not known beforehand.
type output struct {
	w     *Worker
	bytes []byte
}

func (o *output) Write(p []byte) (int, error) {
	if len(p) > cap(o.bytes)-len(o.bytes) {
		more := max(len(p), min(cap(o.bytes), len(scratch{}), (o.w.limit-o.w.used)/2))
		if err := o.grow(more); err != nil {
			return 0, err
		}
	}
	o.bytes = append(o.bytes, p...)
	return len(p), nil
}

func (o *output) grow(more int) error {
	if err := o.w.reserve(more); err != nil {
		return err
	}
	size := cap(o.bytes) + more
	if size <= len(scratch{}) {
		o.bytes = append(make([]byte, 0, size), o.bytes...)
		return nil
	}
	room, err := o.w.largeRoom(size)
	if err != nil {
		return err
	}
	room = room[:len(o.bytes)]
	if cap(o.bytes) <= len(scratch{}) {
		copy(room, o.bytes)
	}
	o.bytes = room
	return nil
}
