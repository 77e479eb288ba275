package swarm_test

import (
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// problem is an item of GET /v1/problems.
type problem struct {
	Kind     problems.ProblemKind
	ID, Text string
	Severity problems.Severity
	Past     bool
}

func (w *world) problemsOf(kind problems.ProblemKind) []problem {
	return where(read[list[problem]](w.call("GET /v1/problems", nil)).Items, func(p problem) bool { return p.Kind == kind })
}

// twoBeats is a time in which each host has raised the broker's restore counter, or seen that another host has.
const twoBeats = 11 * time.Second

// endAll stops or kills the hosts that run, and returns them.
func (w *world) endAll() []*machine {
	up := where(w.hosts, (*machine).up)
	for _, m := range up {
		if w.has("kills") && w.oneIn(2) {
			m.killAt(1)
			w.until(m.process.name+" is killed", m.isCut)
			<-m.dead
		} else {
			w.stop(m)
		}
	}
	return up
}

// withRestores takes the broker back to a backup. The manual promises little unless hosts notice that, so some run,
// without other faults, until shortly before a restore and from shortly after it. They run through it, or are all stopped or killed. The
// bans stay, and so the other features check that the restore has not undone them.
func withRestores(w *world) feature {
	var restore func()
	var backedUp time.Time
	bansOverAStop := false
	next := func() {
		if restore == nil {
			if w.broker.backUp != nil {
				w.note("a backup is taken")
				backedUp, restore = time.Now(), w.broker.backUp()
			}
			return
		}
		w.awaitQuiet()
		time.Sleep(twoBeats)
		w.note("the broker is restored to %s", w.clock(backedUp))
		for _, b := range where(w.bans, func(b *ban) bool { return b.why == cancellation || b.why == spentBudget }) {
			b.lift() // a message that was dropped at the broker has left no mark, and budgets are as in the backup
		}
		var stopped []*machine
		if w.oneIn(2) {
			stopped = w.endAll()
			bansOverAStop = bansOverAStop || slices.ContainsFunc(w.bans, func(b *ban) bool { return b.from.After(backedUp) && b.until.IsZero() })
		} else if w.broker.outage {
			for _, m := range w.hosts {
				m.lose(0, 5*time.Second)
			}
		}
		restore()
		w.restores, restore = append(w.restores, span{backedUp, time.Now()}), nil
		if len(stopped) > 0 { // the first host has the latest disk, and the others follow in any order
			w.start(pick(w, stopped...))
		}
		w.send(w.newMessage(nil)) // before the hosts have noticed
		time.Sleep(twoBeats)
		w.awaitQuiet()
	}
	isReported := func() {
		if len(w.restores) > 0 && !w.restoreAcknowledged && len(w.problemsOf(problems.Restored)) == 0 {
			w.broken("status does not report the restore")
		}
	}
	return feature{name: "brokerwatch", fault: true, acts: []act{{2, next}}, promises: []func(){isReported},
		reached: func() bool { return bansOverAStop },
		begin: func() {
			w.rest.ExpectError("the broker has lost data", "the store had an older record than before")
			if w.broker.outage {
				w.rest.ExpectOutage()
			}
		}}
}
