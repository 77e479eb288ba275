package plugindir

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
)

const (
	moduleExt  = ".wasm"
	sidecarExt = ".toml"
)

// note is a remark about a file that is not a handler.
type note struct {
	text   string
	since  time.Time
	logged bool
}

// listing is the result of one scan.
type listing struct {
	stamps map[string]stamp  // by job
	notes  map[string]string // by file name
}

// scan lists the directory and records what changed. In the first scan, a file's age counts as the
// time since its last change.
func (d *Directory) scan(first bool) error {
	l, err := d.list()
	if err != nil {
		return fmt.Errorf("plugin directory: %w", err)
	}
	now := time.Now()
	d.mu.Lock()
	for name, a := range d.assigned {
		file := l.stamps[name].module
		a.noteFile(file)
		if !file.absent() {
			l.notes[name+moduleExt] = ignoredNote(name)
		}
		delete(l.stamps, name)
	}
	for name, s := range l.stamps {
		j, known := d.jobs[name]
		if !known {
			j = &job{name: name}
			d.jobs[name] = j
		}
		if !known || !j.seen.same(s) {
			j.seen, j.since, j.turns = s, now, 0
			if j.loading && j.upload == nil { // its version is outdated
				j.interrupt()
			}
			if first {
				j.since = lastChange(s, now)
			}
			d.publish(name)
		}
	}
	remarks := d.updateNotes(l.notes, now)
	d.mu.Unlock()
	for _, text := range remarks {
		d.o.Logger.Warn(text)
	}
	d.removeGone(now)
	return nil
}

// list reads the directory. It holds no lock, since that may be slow.
func (d *Directory) list() (listing, error) {
	l := listing{stamps: map[string]stamp{}, notes: map[string]string{}}
	if d.o.AssignedOnly {
		return l, nil
	}
	entries, err := os.ReadDir(d.o.Dir)
	if d.mayBeMissing(err) {
		return l, nil
	}
	if err != nil {
		return listing{}, err
	}
	d.existed.Store(true)
	var sidecars []string
	for _, e := range entries {
		file := e.Name()
		switch ext := filepath.Ext(file); {
		case strings.HasPrefix(file, ".") || e.IsDir():
		case ext == sidecarExt:
			sidecars = append(sidecars, file)
		case ext == moduleExt:
			name := strings.TrimSuffix(file, ext)
			if s := stampOf(d.o.Dir, name); s.module.absent() {
				continue // a link to a directory, or just removed
			} else if config.ValidJob(name) {
				l.stamps[name] = s
			} else {
				l.notes[file] = fmt.Sprintf("plugin file %q is ignored: a job's name has only a-z, 0-9, '.', '_' and '-', "+
					"and begins with a letter or digit", file)
			}
		}
	}
	// ReadDir may miss a file that is replaced at that moment, so check the known ones again.
	for _, name := range d.known() {
		if _, listed := l.stamps[name]; !listed {
			l.stamps[name] = stampOf(d.o.Dir, name)
		}
	}
	for _, file := range sidecars {
		if _, ok := l.stamps[strings.TrimSuffix(file, sidecarExt)]; !ok {
			l.notes[file] = fmt.Sprintf("plugin settings %q have no module: there is no .wasm file of the same name", file)
		}
	}
	return l, nil
}

// known returns the jobs whose files count.
func (d *Directory) known() (jobs []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name := range d.jobs {
		if d.assigned[name] == nil {
			jobs = append(jobs, name)
		}
	}
	return jobs
}

// updateNotes records the remarks of a scan and returns those to log now. Each is logged once, and
// only after Options.Still, since a sidecar may be copied before its module. The caller holds mu.
func (d *Directory) updateNotes(texts map[string]string, now time.Time) []string {
	maps.DeleteFunc(d.notes, func(file string, n *note) bool { return texts[file] != n.text })
	var fresh []string
	for _, file := range slices.Sorted(maps.Keys(texts)) {
		n := d.notes[file]
		if n == nil {
			n = &note{text: texts[file], since: now}
			d.notes[file] = n
		}
		if !n.logged && now.Sub(n.since) >= d.o.Still {
			n.logged = true
			fresh = append(fresh, n.text)
		}
	}
	return fresh
}

// removeGone removes jobs whose module has been absent for Options.Still. If a file comes back
// sooner, it was only replaced.
func (d *Directory) removeGone(now time.Time) {
	d.report.Lock()
	defer d.report.Unlock()
	d.mu.Lock()
	var gone []*job
	for name, j := range d.active {
		ended := j.seen.absent() && now.Sub(j.since) >= d.o.Still
		awaited := j.upload != nil || (j.expected > 0 && !j.withdrawn)
		if ended && !awaited && !j.onlyRefusal() {
			gone = append(gone, j)
			delete(d.jobs, name)
			if j.loading {
				j.interrupt()
			}
		}
		d.publish(name) // its state also changes with time
	}
	d.mu.Unlock()
	for _, j := range gone {
		c := Change{Job: j.name, Kind: Removed}
		if j.serving != nil {
			c.Old = j.serving.Digest()
			j.serving.Release()
		}
		d.tell(c)
	}
}

// lastChange returns when a job's files were last written, or now if that is in the future.
func lastChange(s stamp, now time.Time) time.Time {
	var last time.Time
	for _, f := range []fileStamp{s.module, s.sidecar} {
		if f.info != nil && f.info.ModTime().After(last) {
			last = f.info.ModTime()
		}
	}
	if last.After(now) {
		return now
	}
	return last
}
