package dead

import (
	"context"
	"errors"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// ShownCauses is the most causes that an overview shows. So a replay records the origins of no more causes than that.
const ShownCauses = 50

// KeepOrigins records when causes began, because a replay gives their dead letters new times.
func (at Site) KeepOrigins(origins []ledger.Origin) {
	for _, origin := range origins {
		at.Ledger.Replayed(origin)
	}
}

// shareOrigins lets the other hosts keep the origins too.
func (at Site) shareOrigins(ctx context.Context, origins []ledger.Origin) {
	if len(origins) == 0 || !at.Running {
		return
	}
	if _, errs := at.Peers.Ask(ctx, ask.Question{Origins: origins}); errs != nil {
		at.Logger.Debug("could not tell other hosts when causes began", logkey.Error, errors.Join(errs...))
	}
}

// addOrigins sets when causes really began, if their dead letters were replayed since.
func (at Site) addOrigins(ctx context.Context, list []causes.Cause) error {
	// The last replay's origins may not be written yet. A ledger that cannot write can still be read.
	if err := at.Ledger.Flush(ctx); err != nil && ctx.Err() != nil {
		return err
	}
	origins, err := at.Ledger.Origins(ctx)
	for i := range list {
		AddOrigin(&list[i], origins)
	}
	return err
}

// AddOrigin sets when a cause really began, if its dead letters were replayed since. It does nothing if all current
// letters come from new messages after the replay, because the cause has then come back anew.
func AddOrigin(c *causes.Cause, origins map[string]ledger.Origin) {
	was, ok := origins[c.ID]
	if !ok && c.Family != "" { // older hosts know only families
		was, ok = origins[c.Family]
	}
	if ok && was.Began.Before(c.First) && (c.Replayed || c.First.Before(was.Replayed)) {
		c.First = was.Began
		c.Digest = was.Digest
	}
}
