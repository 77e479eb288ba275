package admit

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Load is how many messages wait, and how fast others get on in this host.
type Load struct {
	Here    int   // the messages that this host holds without a run
	PutBack int   // the messages that it has put back, and that are not due yet
	Begun   int64 // how many runs have begun so far
	Running int64
}

// Loads returns the load of each line that has messages, or has just had some.
func (r *Room) Loads() map[Line]Load {
	ls := &r.lines
	ls.mu.Lock()
	defer ls.mu.Unlock()
	now := seconds(time.Now())
	all := map[Line]Load{}
	for _, l := range ls.all {
		load := all[l.Line]
		load.Here += len(l.here)
		for due, n := range l.due {
			if due >= now {
				load.PutBack += n
			}
		}
		load.Running = l.gate.running.Load()
		load.Begun = l.gate.ended.Load() + load.Running
		if l.isLive() {
			all[l.Line] = load
		}
	}
	return all
}

// Ready says what the ready messages at the broker wait for, and returns the load of the whole queue. The line has no job
// if they wait for the slots. mixed is true if an unknown part of them waits for something else: a fair queue leaves the
// messages of paused jobs and of full limits in their subqueues, where the broker counts them as ready.
func (r *Room) Ready(loads map[Line]Load) (line Line, load Load, mixed bool) {
	r.mu.Lock()
	load.Here = len(r.backlog)
	spare := r.idle > 0 || r.waitingSlots.Load() > 0
	r.mu.Unlock()
	ended := r.ended.Load()
	load.Begun = r.begun.Load()
	load.Running = load.Begun - ended

	lines := slices.Collect(maps.Keys(loads))
	parked := slices.DeleteFunc(slices.Clone(lines), func(l Line) bool { return r.fair == nil || l.Class == ForHosts })
	if full := r.shared != nil && len(r.shared) == cap(r.shared); full || !spare || len(lines) == 0 {
		return Line{Class: ForHosts}, load, len(parked) > 0
	}
	if len(parked) > 0 {
		mixed = len(parked) > 1
		lines = parked
	}
	line = slices.MaxFunc(lines, func(a, b Line) int {
		return cmp.Or(cmp.Compare(loads[a].Here+loads[a].PutBack, loads[b].Here+loads[b].PutBack), cmp.Compare(a.Job, b.Job))
	})
	return line, load, mixed
}
