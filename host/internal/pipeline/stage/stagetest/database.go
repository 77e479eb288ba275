package stagetest

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// Database stands in for a database with one seat. The test sets its answers, and reads the calls that it has got.
type Database struct {
	capability.Resource // nil; stages use only the methods below

	NoInbox   bool             // it commits no outcomes
	Full      bool             // TrySeat and AwaitSeat find no seat
	Entry     capability.Entry // what Enter finds; Outcome finds its outcome if it is Done
	Err       error            // of Enter and Outcome
	HasWrites bool             // what Pending returns until Leave
	Failure   *abi.End         // what Commit returns

	Calls     []string
	Visit     capability.Visit // of the last Enter
	Committed []byte           // the outcome of the last Commit
}

func databaseKind() *capability.Kind {
	return builtin.All[slices.IndexFunc(builtin.All, func(k *capability.Kind) bool { return k.Resources != nil })]
}

// Set returns a set of resources that has the database under the name "main".
func (d *Database) Set() resources.Set {
	return resources.Set{{Resource: d, Kind: databaseKind(), Name: "main"}}
}

// Grant lets a handler use the database with this name.
func Grant(h *config.Handler, name string) {
	kind := databaseKind()
	h.Grants = map[string]drivers.Settings{kind.Key: {kind.Resources.Key: name}}
}

// TrySeat implements capability.Resource. The database is its own seat.
func (d *Database) TrySeat() capability.Seat {
	if d.Full {
		return nil
	}
	return d
}

// State implements capability.Resource.
func (d *Database) State() capability.State { return capability.State{Size: 8} }

// AwaitSeat implements capability.Resource. It does not wait.
func (d *Database) AwaitSeat(context.Context) capability.Seat { return d.TrySeat() }

// Commits implements capability.Resource.
func (d *Database) Commits(drivers.Settings, bool) bool { return !d.NoInbox }

// Outcome implements capability.Resource.
func (d *Database) Outcome(context.Context, capability.Visit) ([]byte, error) {
	d.Calls = append(d.Calls, "Outcome")
	if d.Err == nil && d.Entry.Found != capability.Done {
		return nil, drivers.ErrNotFound
	}
	return d.Entry.Outcome, d.Err
}

// Enter implements capability.Seat.
func (d *Database) Enter(_ context.Context, v capability.Visit) (capability.Entry, error) {
	d.Calls = append(d.Calls, "Enter")
	d.Visit = v
	return d.Entry, d.Err
}

// Begin implements capability.Seat.
func (d *Database) Begin() { d.Calls = append(d.Calls, "Begin") }

// Pending implements capability.Seat.
func (d *Database) Pending() bool { return d.HasWrites }

// Commit implements capability.Seat.
func (d *Database) Commit(outcome []byte) *abi.End {
	d.Calls = append(d.Calls, "Commit")
	d.Committed = outcome
	return d.Failure
}

// Leave implements capability.Seat. Calls has only one entry for several calls in a row.
func (d *Database) Leave() {
	d.Calls = slices.Compact(append(d.Calls, "Leave"))
	d.HasWrites = false
}
