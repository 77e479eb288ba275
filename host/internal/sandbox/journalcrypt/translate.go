package journalcrypt

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// Two things in the steps of a run depend on the key of their part: the random numbers that the module found while it started, and
// the fingerprints of the handler's secrets.

// Seed returns the seed with which hosts that write with this secret start a module.
func Seed(secret []byte, digest string) []byte { return derive(secret, "start "+digest) }

// Fingerprints returns tape.RunStart.Secrets and SecretNames. Trying passwords on them needs the secret.
func Fingerprints(secret []byte, secrets map[string]string) (values, names string) {
	if len(secrets) == 0 {
		return "none", ""
	}
	of := func(v any) string { return hex.EncodeToString(derive(secret, fmt.Sprintf("secrets %q", v))[:8]) }
	return of(secrets), of(slices.Sorted(maps.Keys(secrets)))
}

// runStart matches a tape.RunStart without an Origin. JSON escapes the quotes in strings, so nothing from outside can match. The
// first run on each module begins a piece, so that one is never cut in two.
var runStart = lazy.Regexp(`"run":\{"Digest":"[^"]*"`)

// Translate returns a piece of steps so that it means the same under the key that writes. Each run then names its module's seed.
// secrets has the current secrets of handlers. A fingerprint of others stays, and so still shows that the secrets have changed.
func (r *Row) Translate(p Piece, secrets ...map[string]string) Piece {
	if p.key == 0 {
		return p
	}
	old := r.keys[p.key]
	p.key = 0
	p.Text = []byte(runStart.ReplaceAllStringFunc(string(p.Text), func(start string) string {
		digest := start[len(`"run":{"Digest":"`) : len(start)-1]
		return `"run":{"Origin":"` + base64.StdEncoding.EncodeToString(Seed(old, digest)) + `","Digest":"` + digest + `"`
	}))
	for _, s := range secrets {
		oldValues, oldNames := Fingerprints(old, s)
		values, names := Fingerprints(r.keys[0], s)
		p.Text = bytes.ReplaceAll(p.Text, []byte(`"Secrets":"`+oldValues+`"`), []byte(`"Secrets":"`+values+`"`))
		p.Text = bytes.ReplaceAll(p.Text, []byte(`"SecretNames":"`+oldNames+`"`), []byte(`"SecretNames":"`+names+`"`))
	}
	return p
}
