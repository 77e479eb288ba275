package keys

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// ErrNotReady means that a living host lacks a key.
var ErrNotReady = errors.New("the hosts are not ready for the key")

// Request is the body of POST /v1/rekey.
type Request struct {
	// KeyID is the seal.Key.ID that the caller expects of the host's key, or "".
	KeyID string `json:"key_id,omitempty"`
}

// Result reports the work of Rekey. Its fields are those of /v1/rekey in docs/reference/api.md.
type Result struct {
	// Jobs, Secrets and JournalParts count what was rewritten.
	Jobs         int `json:"jobs"`
	Secrets      int `json:"secrets"`
	JournalParts int `json:"journal_parts"`
	// Unreadable counts the values that this host cannot read.
	Unreadable int `json:"unreadable"`
	// OldWriters are the hosts that have written with an old key meanwhile.
	OldWriters []string `json:"old_writers"`
	// Done is true if nothing needs an old key any more.
	Done bool `json:"done"`
}

// rekeyBudget is how long Rekey may take.
const rekeyBudget = 6 * time.Hour

func serveRekey(k *Keys, r *api.Request) (any, error) {
	var req Request
	if err := r.Decode(&req); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	// This fails only if the connection is closed or has no deadlines.
	_ = http.NewResponseController(r.Writer).SetWriteDeadline(time.Now().Add(rekeyBudget + time.Minute))
	return k.Rekey(r.Context(), req)
}

// Rekey rewrites all that the store has under old keys, while hosts go on. Each value is replaced at once, so Rekey can be interrupted
// and repeated.
func (k *Keys) Rekey(ctx context.Context, req Request) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, rekeyBudget)
	defer cancel()
	keys := seal.KeysOf(k.site.Config())
	switch {
	case len(keys) == 0:
		return Result{}, fmt.Errorf("the host has no key under [store]; add one, and restart it: %w", drivers.ErrInvalid)
	case req.KeyID != "" && req.KeyID != keys[0].ID():
		return Result{}, fmt.Errorf("%w: host %s runs with another [store] key than its configuration has now; restart it", ErrNotReady, k.site.Name)
	}
	before, err := k.oldWriters(ctx, keys)
	if err != nil {
		return Result{}, err
	}
	done, err := k.rewrite(ctx)
	if err != nil {
		return done, err
	}
	after, err := k.oldWriters(ctx, keys) // a host may have started meanwhile
	done.OldWriters = append([]string{}, slices.Compact(slices.Sorted(slices.Values(append(before, after...))))...)
	done.Done = err == nil && done.Unreadable == 0 && len(done.OldWriters) == 0
	return done, err
}

// oldWriters returns the living hosts that write with an old key. The error is ErrNotReady if a host and this one do not
// understand each other.
func (k *Keys) oldWriters(ctx context.Context, keys seal.Keys) (names []string, err error) {
	peers, err := deploys.Peers(ctx, k.site)
	if err != nil {
		return nil, err
	}
	for _, p := range peers {
		switch unknown := p.Keys == "" && p.Proof == ""; {
		case unknown && p.Answers: // it has no key, so it uses none of the values
		case unknown:
			return nil, fmt.Errorf("%w: host %s runs an older guesthand, which does not say what key it has; upgrade it", ErrNotReady, p.Name)
		case !p.Reads(keys[0]):
			return nil, fmt.Errorf("%w: host %s cannot read the new key; add that to its old_keys, and restart it", ErrNotReady, p.Name)
		case p.WritesWith(keys) < 0:
			return nil, fmt.Errorf("%w: host %s writes with a key that this one lacks; give all hosts the same keys", ErrNotReady, p.Name)
		case p.WritesWith(keys) > 0:
			names = append(names, p.Name)
		}
	}
	return names, nil
}

func (k *Keys) rewrite(ctx context.Context) (Result, error) {
	var n feature.Rekeyed
	result := func() Result {
		return Result{Jobs: n.Jobs, Secrets: n.Secrets, JournalParts: n.JournalParts, Unreadable: n.Unreadable}
	}
	for broker := range k.journals() {
		for _, store := range k.site.Declared {
			if store.NewKey.Rewrite == nil {
				continue
			}
			if err := store.NewKey.Rewrite(ctx, k.site, broker, &n); err != nil {
				return result(), fmt.Errorf("rewrite the %s at broker %s: %w", store.Name, broker, err)
			}
		}
	}
	return result(), nil
}
