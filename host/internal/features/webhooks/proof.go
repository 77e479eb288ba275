package webhooks

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"hash"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
)

// tolerance is how far a signed time may be from this host's clock. Most providers' own libraries allow the same.
const tolerance = 5 * time.Minute

// proof checks one request. The body is written to it as it arrives, so the host need not keep a stranger's body in memory.
type proof struct {
	signed
	hook *hook
	macs []hash.Hash // one for each key
}

func (h *hook) newProof(header http.Header) *proof {
	p := &proof{signed: schemes[h.Verify].read(h, header), hook: h}
	for _, secret := range []config.Secret{h.Secret, h.OldSecret} {
		keys, _ := macKeys(h.Verify, secret) // only a missing old_secret fails here
		for _, key := range keys {
			p.macs = append(p.macs, hmac.New(hashes[h.Hash], key))
		}
	}
	p.add([]byte(p.before))
	return p
}

func (p *proof) add(text []byte) {
	for _, mac := range p.macs {
		mac.Write(text)
	}
}

// ofHeaders returns the refusal that the headers alone earn, or nil.
func (p *proof) ofHeaders() *refusal {
	switch {
	case len(p.signatures) == 0:
		return unsigned
	case p.hook.Verify == token && !slices.ContainsFunc(p.signatures, p.hook.isToken):
		return wrongSignature
	}
	return nil
}

// isToken compares digests, so that its duration reveals nothing about the secrets. given is not empty.
func (h *hook) isToken(given string) bool {
	digest := func(text string) []byte { return new(sha256.Sum256([]byte(text)))[:] }
	return hmac.Equal(digest(given), digest(string(h.Secret))) || hmac.Equal(digest(given), digest(string(h.OldSecret)))
}

// verdict follows the whole body. It returns nil if the request is signed with one of the webhook's secrets, and is not too old.
func (p *proof) verdict(now time.Time) *refusal {
	if reason := p.ofHeaders(); reason != nil || p.hook.Verify == token {
		return reason
	}
	p.add([]byte(p.after))
	if !slices.ContainsFunc(p.macs, p.hasSum) {
		return wrongSignature
	}
	switch age := now.Sub(parseTime(p.at)); {
	case !p.hook.timed() || age.Abs() <= tolerance:
		return nil
	case age < 0:
		return early
	}
	return expired
}

var fromURL = strings.NewReplacer("-", "+", "_", "/", "=", "")

func (p *proof) hasSum(mac hash.Hash) bool {
	right := mac.Sum(nil)
	return slices.ContainsFunc(p.signatures, func(text string) bool {
		decode := base64.RawStdEncoding.Strict().DecodeString
		if len(text) == hex.EncodedLen(len(right)) {
			decode = hex.DecodeString
		}
		given, err := decode(fromURL.Replace(text))
		return err == nil && hmac.Equal(given, right)
	})
}

// parseTime reads Unix seconds or milliseconds, or RFC 3339. It returns the zero time for anything else.
func parseTime(text string) time.Time {
	const minMilliseconds = 1e11 // as seconds, this is in the year 5138
	n, err := strconv.ParseInt(text, 10, 64)
	switch {
	case err != nil:
		t, _ := time.Parse(time.RFC3339, text)
		return t
	case n >= minMilliseconds:
		return time.UnixMilli(n)
	}
	return time.Unix(n, 0)
}
