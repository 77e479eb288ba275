package tape

import (
	crand "crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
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

// writer adds the steps of a durable run to its journal, or holds them back. It ends the run if the journal fails.
type writer struct {
	run     Run
	journal Journal
	timeout time.Duration // of the handler
	failed  *bool         // Tape.NoJournal

	held     []Step // nil if no step is held back
	heldSize int    // the size of the held steps, in bytes
}

// maxHeld is the largest total size of the steps of one commit, in bytes. The steps at the very end of a run may be
// larger, because they are never stored.
const maxHeld = 64 << 20

// store adds a step to the journal, or holds it back.
func (w *writer) store(s Step, soon bool) {
	if w.held == nil {
		w.journal.Add(s, soon)
		return
	}
	w.heldSize += entrySize
	if s.Call != nil {
		w.heldSize += len(s.Call.Target)
	} else if s.Answer != nil {
		w.heldSize += len(s.Answer.Body)
	}
	if w.heldSize <= maxHeld {
		w.held = append(w.held, s)
	}
}

// commit stores and commits the steps that are held back. If that is not possible, the run ends.
func (w *writer) commit() {
	if w.held == nil {
		return
	}
	if w.heldSize > maxHeld {
		w.run.End(permanent(fmt.Sprintf("%v: the answers between two requests may have %s", ErrJournalFull, bytesize.Text(maxHeld))))
	}
	name := crand.Text()[:16]
	for _, s := range w.held {
		s.Commit = name
		w.journal.Add(s, false)
	}
	w.held = nil
	w.heldSize = 0
	w.sync()
	w.run.CommitStep(name)
	w.journal.Add(Step{Verdict: &Verdict{name, true}}, false)
}

// sync waits until the journal is stored. If that is not possible, the run ends.
func (w *writer) sync() {
	began := time.Now()
	w.afterJournal(began, w.journal.Sync(w.run.Context()))
}

// slowJournal is how long a run must have waited for a failing journal before a missed deadline is blamed on the
// journal, not on the handler. If half of the handler's timeout is shorter, that time applies.
const slowJournal = time.Second

// afterJournal must be called after an operation on the journal. It ends the run if the operation has failed.
func (w *writer) afterJournal(began time.Time, err error) {
	if err == nil || w.run.Stopped() || time.Since(began) < min(slowJournal, w.timeout/2) {
		w.run.Resume()
	}
	switch {
	case err == nil:
	case errors.Is(err, ErrTaken):
		w.run.End(abi.End{Cause: abi.LeaseLost, Text: err.Error()})
	case errors.Is(err, ErrJournalFull), errors.Is(err, ErrBadSignal) && !errors.Is(err, ErrOtherKey):
		w.run.End(permanent(err.Error()))
	default:
		*w.failed = true
		w.run.End(abi.End{Cause: abi.Interrupted, Text: "the message's journal is not available: " + err.Error()})
	}
}
