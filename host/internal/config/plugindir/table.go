package plugindir

import (
	"hash/maphash"
	"iter"
	"maps"
	"sync/atomic"
)

// table is what Acquire reads, without a lock. A nil Plugin means that the file exists but no version of it works. Each shard is
// replaced, never changed, so a change copies only a small part of a large table. Writers hold Directory.mu.
type table struct {
	shards [256]atomic.Pointer[map[string]*Plugin]
}

// loading stands in the table for a handler whose first version is still being loaded.
var loading = new(Plugin)

var tableSeed = maphash.MakeSeed()

func (t *table) shard(job string) *atomic.Pointer[map[string]*Plugin] {
	return &t.shards[maphash.String(tableSeed, job)%uint64(len(t.shards))]
}

func (t *table) get(job string) (p *Plugin, listed bool) {
	if shard := t.shard(job).Load(); shard != nil {
		p, listed = (*shard)[job]
	}
	return p, listed
}

// set changes what get returns.
func (t *table) set(job string, p *Plugin, listed bool) {
	if was, wasListed := t.get(job); was == p && wasListed == listed {
		return
	}
	next := map[string]*Plugin{}
	if shard := t.shard(job).Load(); shard != nil {
		next = maps.Clone(*shard)
	}
	delete(next, job)
	if listed {
		next[job] = p
	}
	t.shard(job).Store(&next)
}

// Acquire returns the plug-in that serves a job now. If the state is Ready, the Plugin stays usable
// until its Release, even if the file is replaced or removed. It takes no lock and allocates
// nothing. With Options.OnDemand, the Plugin may be idle.
func (d *Directory) Acquire(job string) (*Plugin, State) {
	for {
		p, listed := d.table.get(job)
		switch {
		case !listed:
			return nil, Absent
		case p == nil:
			return nil, Broken
		case p == loading:
			return nil, Loading
		case p.version.acquire():
			return p, Ready
		}
		// The version was closed between the two steps, so the table has changed: read it again.
	}
}

// Jobs yields all jobs that have a handler or whose handler is loading.
func (d *Directory) Jobs() iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range d.table.shards {
			shard := d.table.shards[i].Load()
			if shard == nil {
				continue
			}
			for job, p := range *shard {
				if p != nil && !yield(job) {
					return
				}
			}
		}
	}
}

// publish must follow each change of a job, or its removal. It updates the table, and makes launch look at the job. The caller
// holds mu. Release a Plugin only after publish has removed it from the table.
func (d *Directory) publish(name string) {
	j := d.jobs[name]
	delete(d.loaded, name)
	if j == nil {
		delete(d.active, name)
		d.table.set(name, nil, false)
		d.endDemandLocked(name)
		return
	}
	d.active[name] = j
	j.inBacklog = false
	if j.isLoaded() {
		d.loaded[name] = j
	}
	switch mayComeBack := !j.since.IsZero() && !j.onlyRefusal(); { // about a refused file that is gone
	case j.serving == nil && d.pendingLocked(j):
		d.table.set(name, loading, true)
		return
	case j.serving != nil, !j.seen.absent(), mayComeBack:
		d.table.set(name, j.serving, true)
	default:
		d.table.set(name, nil, false)
	}
	if !j.isIdle() {
		d.endDemandLocked(name)
	}
}
