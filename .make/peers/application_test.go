package peers_test

import (
	"path/filepath"
	"testing"
)

const (
	applicationBegin = "<!-- make bench application: begin -->"
	applicationEnd   = "<!-- make bench application: end -->"
	applicationSlots = 8
)

var applicationJob = raceJob{file: "shop/celery.py", peer: "Celery"}

// applicationModes are modes of the race. samples comes last, because it changes the module.
var applicationModes = []struct{ mode, name, target string }{
	{"fresh", "fresh instances", ""},
	{"worker", "worker instances", ""},
	{"samples", "fresh instances with a warm image", "CPU 4"},
}

// TestApplicationTable runs the race's job as a task of a whole Django project. It writes its own part of
// docs/reference/benchmarks.md, if all rows were measured. `.make/bench application` runs it.
func TestApplicationTable(t *testing.T) {
	r := newRace(t, applicationSlots)
	dir := r.folder(t)
	succeed(t, r.peerCommand(t, dir, "", filepath.Join(r.libraries, "bin", "python"), "-m", "shop.seed"))

	var p page
	r.describeMachine(&p)
	p.table("worker", "CPU time", "ratio", "memory", "ratio", "target ratios")
	var peer raceFigures
	t.Run(applicationJob.peer, func(t *testing.T) {
		peer = r.measure(t, r.ownWorker(t, dir, applicationJob))
		p.line("| Celery, prefork | %s ms | | %.0f MiB | | |", number(peer.cpu), peer.memory)
	})
	for _, m := range applicationModes {
		t.Run(m.mode, func(t *testing.T) {
			f := r.measure(t, r.guesthand(t, dir, applicationJob, m.mode))
			p.line("| %s | %s ms | %s | %.0f MiB | %s | %s |", m.name, number(f.cpu), ratioText(f.cpu, peer.cpu),
				f.memory, ratioText(f.memory, peer.memory), m.target)
		})
	}
	r.publish(t, &p, 1+len(applicationModes), applicationBegin, applicationEnd)
}
