package memdriver

import (
	"maps"
	"slices"
)

// BackupBroker copies all that the broker has, for tests of hosts. Each call of restore puts the copy back, as the restore of a
// server does: open queues and buckets go on working, and all deliveries lose their leases. The method is on a type that other
// programs cannot name, because it is not a part of the driver's interface.
func (h *bucketHandle) BackupBroker() (restore func()) {
	live := h.d.b
	saved := &broker{o: live.o, stores: map[string]*store{}, buckets: map[string]*bucket{}}
	live.freeze(func() { saved.copyFrom(live) })
	return func() { live.freeze(func() { live.copyFrom(saved) }) }
}

// freeze calls f while no other call can use the broker.
func (b *broker) freeze(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.stores {
		s.mu.Lock()
		defer s.mu.Unlock()
	}
	for _, k := range b.buckets {
		k.mu.Lock()
		defer k.mu.Unlock()
	}
	f()
}

// copyFrom gives b the data of another broker. It empties the queues and buckets that the other lacks.
func (b *broker) copyFrom(from *broker) {
	for name := range from.stores {
		if b.stores[name] == nil {
			b.stores[name] = newStore(name, b.o)
		}
	}
	for name, s := range b.stores {
		if from.stores[name] == nil {
			s.copyFrom(newStore(name, b.o))
		} else {
			s.copyFrom(from.stores[name])
		}
	}
	for name := range from.buckets {
		if b.buckets[name] == nil {
			b.buckets[name] = &bucket{}
		}
	}
	for name, k := range b.buckets {
		k.values, k.expiring, k.bytes = map[string]entry{}, nil, 0
		if from.buckets[name] != nil {
			k.fillFrom(from.buckets[name])
		}
	}
}

func (b *bucket) fillFrom(from *bucket) {
	b.values, b.bytes = maps.Clone(from.values), from.bytes
	for _, old := range from.expiring {
		e := *old
		b.expiring = append(b.expiring, &e)
		b.values[e.key] = entry{value: from.values[e.key].value, expires: &e}
	}
}

func (s *store) copyFrom(from *store) {
	for _, m := range s.leased.ms {
		m.lease = nil
	}
	for l := range s.ready {
		s.ready[l], s.deferred[l] = from.ready[l].clone(), from.deferred[l].clone()
	}
	s.delayed, s.leased = from.delayed.clone(), from.leased.clone()
	clear(s.subqueues)
	for name, h := range from.subqueues {
		s.subqueues[name] = new(h.clone())
	}
	s.order, s.bytes, s.aside = from.order, from.bytes, from.aside
	s.keys = keys{seen: maps.Clone(from.keys.seen), old: slices.Clone(from.keys.old)}
	s.dead.entries, s.dead.number, s.dead.bytes = slices.Clone(from.dead.entries), from.dead.number, from.dead.bytes
	s.wakeAll()
}

// clone copies the messages of a heap. A leased one stays leased until its time is over, but no delivery has that lease.
func (h *msgHeap) clone() msgHeap {
	c := msgHeap{less: h.less, shuffled: h.shuffled, offset: h.offset}
	for _, old := range h.ms {
		m := *old
		if m.lease != nil {
			m.lease = &token{m: &m}
		}
		c.ms = append(c.ms, &m)
	}
	return c
}
