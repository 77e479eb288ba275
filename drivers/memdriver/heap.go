package memdriver

import "container/heap"

// msgHeap is a heap of messages, which know their index in it. Most messages come and leave in their order. As long as all do, the
// heap is a sorted list, and no message has to move.
type msgHeap struct {
	less     func(a, b *message) bool
	ms       []*message
	shuffled bool // ms is a heap, but may not be sorted
	offset   int  // the index that ms[0] has
}

func (h *msgHeap) add(m *message) {
	if n := len(h.ms); n == 0 || (!h.shuffled && !h.less(m, h.ms[n-1])) {
		h.shuffled = false
		h.Push(m)
		return
	}
	h.shuffled = true
	heap.Push(h, m)
}

func (h *msgHeap) remove(m *message) {
	if !h.shuffled && m == h.ms[0] {
		h.ms[0] = nil
		h.ms = h.ms[1:]
		h.offset++
		return
	}
	h.shuffled = true
	heap.Remove(h, m.index-h.offset)
}

func (h *msgHeap) moved(m *message) {
	h.shuffled = true
	heap.Fix(h, m.index-h.offset)
}

func (h *msgHeap) first() *message {
	if len(h.ms) == 0 {
		return nil
	}
	return h.ms[0]
}

// Len, Less, Swap, Push and Pop are for container/heap.
func (h *msgHeap) Len() int           { return len(h.ms) }
func (h *msgHeap) Less(i, j int) bool { return h.less(h.ms[i], h.ms[j]) }

func (h *msgHeap) Swap(i, j int) {
	h.ms[i], h.ms[j] = h.ms[j], h.ms[i]
	h.ms[i].index, h.ms[j].index = h.offset+i, h.offset+j
}

func (h *msgHeap) Push(x any) {
	m := x.(*message)
	m.index = h.offset + len(h.ms)
	h.ms = append(h.ms, m)
}

func (h *msgHeap) Pop() any {
	last := len(h.ms) - 1
	m := h.ms[last]
	h.ms[last] = nil
	h.ms = h.ms[:last]
	return m
}
