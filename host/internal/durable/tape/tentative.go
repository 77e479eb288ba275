package tape

import (
	crand "crypto/rand"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/base/bytesize"
)

// The effects of a Tentative call are lost in a crash until they are committed. If the journal had the call by then, the next
// run would repeat its answer and succeed without them. So a durable run holds such steps back, with all that comes between
// them. Before its next other call or long sleep it stores them under a name, commits under that name, and stores a Verdict.
// If the last is missing, the next run asks the capability whether the commit has happened.

// Verdict says whether the steps whose Commit has this name stand. Otherwise no run repeats them.
type Verdict struct {
	Commit string
	Stands bool
}

// tentative has the steps that are held back.
type tentative struct {
	held     []Step // nil if none is
	heldSize int    // bytes
}

// maxHeld is the most that the steps of one commit may have, in bytes. The last steps of a run may have more, because they
// are never stored.
const maxHeld = 64 << 20

// store adds a step to the journal, or holds it back.
func (t *Tape) store(s Step, soon bool) {
	if t.held == nil {
		t.journal.Add(s, soon)
		return
	}
	if t.heldSize += entrySize; s.Call != nil {
		t.heldSize += len(s.Call.Target)
	} else if s.Answer != nil {
		t.heldSize += len(s.Answer.Body)
	}
	if t.heldSize <= maxHeld {
		t.held = append(t.held, s)
	}
}

// commit stores and commits the steps that are held back. If that is not possible, the run ends.
func (t *Tape) commit() {
	if t.durable == nil || t.held == nil {
		return
	}
	if t.heldSize > maxHeld {
		t.fail(fmt.Sprintf("%v: the answers between two requests may have %s", ErrJournalFull, bytesize.Text(maxHeld)))
	}
	name := crand.Text()[:16]
	for _, s := range t.held {
		s.Commit = name
		t.journal.Add(s, false)
	}
	t.tentative = tentative{}
	t.sync()
	t.run.CommitStep(name)
	t.journal.Add(Step{Verdict: &Verdict{name, true}}, false)
}
