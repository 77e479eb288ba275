package records

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/fields"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/redact"
)

// learnTargets lets a replay find the answers to calls whose URL or key is redacted. The handler may still know the value,
// for example from its settings, and then asks for another target than the record has. Silent replays show what it asks
// for, and from gets these targets. stored are the calls of from, redacted.
func (p *Replayer) learnTargets(ctx context.Context, from *engine.Record, stored []engine.OutsideCall, hidden redact.Redactor) {
	var unknown []int
	for i, c := range stored {
		if strings.Contains(c.Target, fields.Redacted) || strings.Contains(c.Target, "[secret.") {
			unknown = append(unknown, i)
		}
	}
	// Each pass may get further than the last, because more calls have their answer.
	for again := len(unknown) > 0; again && ctx.Err() == nil; {
		call := engine.Call{Input: from.Input()}
		did := new(engine.Record)
		call.Record, call.Logger = did, slog.New(slog.DiscardHandler)
		stop := context.AfterFunc(ctx, func() { call.Stop(abi.Cancelled) })
		p.module.Run(&call)
		stop()
		asked := did.Calls
		p.redact(hidden, did)
		again = false
		seen := make([]bool, len(stored))
		for n, c := range did.Calls {
			for i, s := range stored {
				if seen[i] || s.Name != c.Name || s.Target != c.Target {
					continue
				}
				if at := slices.Index(unknown, i); at >= 0 && from.Calls[i].Target != asked[n].Target {
					from.Calls[i].Target, unknown = asked[n].Target, slices.Delete(unknown, at, at+1)
					again = len(unknown) > 0
				}
				seen[i] = true
				break
			}
		}
	}
}
