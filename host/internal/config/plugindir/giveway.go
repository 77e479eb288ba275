package plugindir

import (
	"cmp"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// This file chooses the modules to drop from a host that has too many, or too little memory. The customer that holds the most gives
// way first. Each job of the operator counts by itself.

const (
	// scarceShare is the part of the host's memory limit from which each round drops a tenth of the modules, or of their memory.
	scarceShare = 0.75
	// criticalShare is the part from which the host no longer waits for the runs of the largest holder.
	criticalShare = 0.95
	// While memory is scarce, the customers with over one part in hoardShare get one wake for each round of drops. Otherwise their
	// wakes would outrun the drops.
	hoardShare = 8
)

// candidate is a loaded job.
type candidate struct {
	job      *job
	customer string
	memory   uint64
	score    float64 // how long it has been unused, in proportion to what its load costs
	busy     bool    // it cannot be dropped now
	holds    uint64  // what its holder still has when this module's turn comes; see largestFirst
}

// memory estimates what a loaded version holds. An instance that keeps its memory, or serves a message, counts with its limit.
func (v *version) memory() uint64 {
	instances := uint64(v.refs.Load() - 1)
	if v.facts.Instances != engine.Fresh {
		instances = max(instances, 1)
	}
	return v.facts.Held + instances*v.config.Memory
}

// giveWay returns the modules to drop. excess is how many are too many. tenth is how many go if memory is scarce on a host without
// customers. memory is the part of the host's memory that is in use.
//
// If it is the turn of a busy module, no other module goes in its place. Otherwise a customer could evict all others by keeping its
// own handlers busy.
func giveWay(all []candidate, excess, tenth int, memory float64) []candidate {
	isBusy := func(c candidate) bool { return c.busy }
	hasCustomers := slices.ContainsFunc(all, func(c candidate) bool { return c.customer != "" })
	chosen := 0
	if memory > scarceShare && hasCustomers {
		total := largestFirst(all, func(c candidate) uint64 { return c.memory })
		if memory > criticalShare {
			all = slices.DeleteFunc(all, isBusy)
		}
		for freed := uint64(0); chosen < len(all) && freed <= total/10; chosen++ {
			freed += all[chosen].memory
		}
	} else if memory > scarceShare {
		excess = max(excess, tenth)
	}
	if chosen < excess {
		largestFirst(all[chosen:], func(candidate) uint64 { return 1 })
		chosen = min(excess, len(all))
	}
	return slices.DeleteFunc(all[:chosen], isBusy)
}

// largestFirst sorts modules so that each next one belongs to the holder that then has the most. It returns the sum of their sizes.
func largestFirst(all []candidate, size func(candidate) uint64) (total uint64) {
	minNeeded := func(a, b candidate) int {
		switch {
		case a.busy == b.busy:
			return cmp.Compare(b.score, a.score)
		case a.busy:
			return 1
		}
		return -1
	}
	slices.SortFunc(all, minNeeded)
	held := map[string]uint64{}
	for i, c := range slices.Backward(all) {
		all[i].holds = size(c) + held[c.customer]
		if c.customer != "" {
			held[c.customer] = all[i].holds
		}
		total += size(c)
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(b.holds, a.holds) })
	return total
}

// memoryShare returns the part of the host's memory that is in use.
func (d *Directory) memoryShare() float64 {
	if d.o.Engine == nil {
		return 0
	}
	return d.o.Engine.MemoryShare()
}

// hoardersLocked returns the customers that hold more than one part in hoardShare of the loaded modules' memory.
func (d *Directory) hoardersLocked() map[string]uint64 {
	held := map[string]uint64{}
	var total uint64
	for _, j := range d.loaded {
		size := j.serving.version.memory()
		held[j.serving.handler.Customer] += size
		total += size
	}
	maps.DeleteFunc(held, func(customer string, size uint64) bool { return customer == "" || size <= total/hoardShare })
	return held
}
