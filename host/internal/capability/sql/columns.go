package sql

import (
	"hash/maphash"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"
)

// Some drivers ask for a statement's columns once, and rely on the server to refuse it when they have changed. The server
// cannot, because the host parses it anew each time. So the host compares them, and undoes the statement.

// errColumns is what the server would say. Drivers know it by its routine, and prepare again.
var errColumns = &pgproto3.ErrorResponse{Severity: "ERROR", SeverityUnlocalized: "ERROR", Code: codeUnsupported,
	Message: "cached plan must not change result type", Routine: "RevalidateCachedQuery"}

// trusts reports whether the guest will read a work's rows by an earlier description.
func (w *work) trusts() bool { return w.told != 0 && !w.describe && !w.described && !w.continues }

// misleads reports whether the guest would misread rows with these fields.
func (w *work) misleads(fields []pgproto3.FieldDescription) bool {
	return w.trusts() && w.told != digestOf(fields)
}

var digestSeed = maphash.MakeSeed()

// digestOf covers what the server compares. It is never 0.
func digestOf(fields []pgproto3.FieldDescription) (sum uint64) {
	for _, f := range fields {
		sum = maphash.Comparable(digestSeed, [...]uint64{sum, maphash.Bytes(digestSeed, f.Name), uint64(f.DataTypeOID), uint64(f.TypeModifier)})
	}
	return sum | 1
}

// mayUndo reports whether the pipeline may have to undo writes because of changed columns.
func (p *pipeline) mayUndo(unsynced bool) bool {
	return slices.ContainsFunc(p.works, (*work).trusts) &&
		(unsynced || slices.ContainsFunc(p.works, func(w *work) bool { return !w.Reads }))
}

// refuseChanged makes the results look as if the server had refused the changed work.
func (p *pipeline) refuseChanged() {
	for _, w := range p.works[slices.Index(p.works, p.changed):] {
		w.result = nil
	}
	p.changed.result = &result{err: errColumns}
	p.latest = p.changed
	p.failed = true
}
