package sql

import (
	"hash/maphash"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"
)

// Some drivers ask for a statement's columns once, and rely on the server to refuse the statement when its columns have
// changed. The server cannot do that here, because the host has it parse the statement anew each time. So the host
// compares the columns itself, and undoes the statement if they differ.

// errColumns is the error that a server sends when a statement's columns have changed. Drivers recognize the error by
// its Routine, and prepare the statement again.
var errColumns = &pgproto3.ErrorResponse{Severity: "ERROR", SeverityUnlocalized: "ERROR", Code: codeUnsupported,
	Message: "cached plan must not change result type", Routine: "RevalidateCachedQuery"}

// reliesOnDescription reports whether the guest will decode the command's rows with a column description that it got
// earlier.
func (cmd *command) reliesOnDescription() bool {
	return cmd.describedColumns != 0 && !cmd.describe && !cmd.described && !cmd.continues
}

// columnsChanged reports whether the guest would misread rows with these fields, because it relies on a different,
// earlier description.
func (cmd *command) columnsChanged(fields []pgproto3.FieldDescription) bool {
	return cmd.reliesOnDescription() && cmd.describedColumns != digestOf(fields)
}

var digestSeed = maphash.MakeSeed()

// digestOf hashes the properties of columns that a server compares: name, type and type modifier. The result is never
// 0.
func digestOf(fields []pgproto3.FieldDescription) (sum uint64) {
	for _, f := range fields {
		sum = maphash.Comparable(digestSeed, [...]uint64{sum, maphash.Bytes(digestSeed, f.Name), uint64(f.DataTypeOID), uint64(f.TypeModifier)})
	}
	return sum | 1
}

// mayUndo reports whether the pipeline may have to undo writes because of changed columns.
func (p *pipeline) mayUndo(unsynced bool) bool {
	return slices.ContainsFunc(p.commands, (*command).reliesOnDescription) &&
		(unsynced || slices.ContainsFunc(p.commands, func(cmd *command) bool { return !cmd.Reads }))
}

// refuseChanged rewrites the results as if the server had refused the command whose columns have changed, and had
// skipped the commands after it.
func (p *pipeline) refuseChanged() {
	for _, cmd := range p.commands[slices.Index(p.commands, p.changed):] {
		cmd.result = nil
	}
	p.changed.result = &result{err: errColumns}
	p.latest = p.changed
	p.failed = true
}
