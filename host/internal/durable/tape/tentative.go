package tape

import (
	crand "crypto/rand"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/base/bytesize"
)

// The effects of a Tentative call, such as an SQL statement, are lost in a crash until they are committed. If the
// journal already had the call, the next run would repeat its answer, and succeed without the effects. So a durable run
// holds back the steps of such calls, and all steps between them. Before its next call of another kind or its next long
// sleep, the run stores the held steps under a name, commits under that name, and then stores a Verdict. If the Verdict
// is missing, the next run asks the capability whether the commit has happened.

// Verdict says whether the commit with this name has happened. If Stands is false, later runs ignore the steps of that
// commit.
type Verdict struct {
	Commit string
	Stands bool
}

// tentative has the steps that are held back.
type tentative struct {
	held     []Step // nil if no step is held back
	heldSize int    // the size of the held steps, in bytes
}

// maxHeld is the largest total size of the steps of one commit, in bytes. The steps at the very end of a run may be
// larger, because they are never stored.
const maxHeld = 64 << 20

// store adds a step to the journal, or holds it back.
func (t *Tape) store(s Step, soon bool) {
	if t.held == nil {
		t.journal.Add(s, soon)
		return
	}
	t.heldSize += entrySize
	if s.Call != nil {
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
