package author

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/firstuse"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// firstUseTime limits the time that a command spends on replays to find first use.
const firstUseTime = 10 * time.Second

// firstUses measures the first use in the runs of a command.
type firstUses struct {
	m       *localModule
	file    string
	spent   time.Duration
	largest *firstuse.Finding
}

// prepare lets a run be recorded, if a replay can tell something about it.
func (u *firstUses) prepare(in *engine.Input) {
	if info := u.m.Info(); in.Record == nil && info.Instances == engine.Fresh && info.Image != nil && isScript(info) {
		in.Record = new(engine.Record)
		in.Sample = true
	}
}

// isScript reports whether the module is an interpreter that can say where its script is.
func isScript(info engine.ModuleInfo) bool { return slices.Contains(info.Exports, "guesthand_stack") }

// measure returns the first use in a run, or nil if there is little.
func (u *firstUses) measure(ctx context.Context, in engine.Input, r engine.Result) *firstuse.Finding {
	if in.Record == nil || r.End.Word() != abi.Success.String() || r.CPU < firstuse.Noticeable || u.spent >= firstUseTime {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, firstUseTime-u.spent)
	defer cancel()
	began := time.Now()
	found := u.m.Module.FirstUseOf(ctx, in.Record, r.Duration, u.file)
	u.spent += time.Since(began)
	if found != nil && (u.largest == nil || found.CPU > u.largest.CPU) {
		u.largest = found
	}
	return found
}

// print writes the largest finding, if there is one.
func (u *firstUses) print(w io.Writer) {
	if u.largest != nil {
		fmt.Fprintf(w, "slow  %s\n", cli.Printable(u.largest.String()))
	}
}
