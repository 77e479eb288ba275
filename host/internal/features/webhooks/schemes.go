package webhooks

import (
	"crypto/hmac"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/limit"
)

// scheme is how a provider signs a request. All of them use an HMAC of some text followed by the body.
type scheme struct {
	read func(h *hook, header http.Header) signed
	// timed is true if the time of the request is signed.
	timed bool
	// ids are the places that may have the event's id. The first one with a value counts.
	ids []limit.Key
	// headers are the ones that the handler gets.
	headers []string
}

// signed is what the headers of a request claim.
type signed struct {
	before     string   // the signed text before the body
	at         string   // in Unix seconds
	signatures []string // one must be right; a provider sends several while its secret changes
}

const (
	slack    = "slack"
	standard = "standard"
	plain    = "hmac"

	shopifyTopic = "X-Shopify-Topic"
	shopifyEvent = "X-Shopify-Event-Id"
)

var schemes = map[string]scheme{
	"stripe": {timed: true, ids: []limit.Key{"json:/id"}, headers: []string{"Stripe-Signature"},
		read: func(_ *hook, header http.Header) (s signed) {
			parts := strings.Split(header.Get("Stripe-Signature"), ",")
			if times := after("t=", parts...); len(times) == 1 {
				s.at = times[0]
			}
			return signed{s.at + ".", s.at, after("v1=", parts...)}
		}},
	"github": {ids: []limit.Key{"header:X-GitHub-Delivery"},
		headers: []string{"X-Hub-Signature-256", "X-GitHub-Event", "X-GitHub-Delivery", "X-GitHub-Hook-ID",
			"X-GitHub-Hook-Installation-Target-Type", "X-GitHub-Hook-Installation-Target-ID", "X-GitHub-Enterprise-Host"},
		read: func(_ *hook, header http.Header) signed {
			return signed{signatures: after("sha256=", header.Get("X-Hub-Signature-256"))}
		}},
	slack: {timed: true, ids: []limit.Key{"json:/event_id"},
		headers: []string{"X-Slack-Signature", "X-Slack-Request-Timestamp", "X-Slack-Retry-Num", "X-Slack-Retry-Reason"},
		read: func(_ *hook, header http.Header) signed {
			at := header.Get("X-Slack-Request-Timestamp")
			return signed{"v0:" + at + ":", at, after("v0=", header.Get("X-Slack-Signature"))}
		}},
	"shopify": {ids: []limit.Key{"header:X-Shopify-Webhook-Id", "header:" + shopifyEvent},
		headers: []string{"X-Shopify-Hmac-Sha256", shopifyTopic, "X-Shopify-Shop-Domain", "X-Shopify-API-Version", shopifyEvent,
			"X-Shopify-Webhook-Id", "X-Shopify-Triggered-At", "X-Shopify-Test"},
		read: func(_ *hook, header http.Header) signed {
			return signed{signatures: after("", header.Get("X-Shopify-Hmac-Sha256"))}
		}},
	standard: {timed: true, ids: []limit.Key{"header:Webhook-Id", "header:Svix-Id"},
		headers: []string{"Webhook-Id", "Webhook-Timestamp", "Webhook-Signature", "Svix-Id", "Svix-Timestamp", "Svix-Signature"},
		read: func(_ *hook, header http.Header) signed {
			prefix := "Webhook-"
			if header.Get("Webhook-Id") == "" { // the id that drops repeats must be the signed one
				prefix = "Svix-"
			}
			at := header.Get(prefix + "Timestamp")
			return signed{header.Get(prefix+"Id") + "." + at + ".", at, after("v1,", strings.Fields(header.Get(prefix+"Signature"))...)}
		}},
	plain: {read: func(h *hook, header http.Header) signed {
		return signed{signatures: after("", strings.TrimPrefix(header.Get(h.Signature), h.Hash+"="))}
	}},
}

// after returns the rest of each text that has something after a prefix.
func after(prefix string, texts ...string) (all []string) {
	for _, text := range texts {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(text), prefix); ok && rest != "" {
			all = append(all, rest)
		}
	}
	return all
}

// macKey returns the key of the HMAC.
func macKey(verify string, secret config.Secret) ([]byte, error) {
	if verify != standard {
		return []byte(secret), nil
	}
	key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimPrefix(string(secret), "whsec_"), "="))
	if err != nil || len(key) == 0 {
		return nil, errors.New(`is not "whsec_" followed by Base64; copy the provider's signing secret whole. Public keys are not supported`)
	}
	return key, nil
}

// tolerance is how far a signed time may be from this host's clock. The providers' own libraries allow the same.
const tolerance = 5 * time.Minute

// verify returns nil if a request is signed with one of the webhook's secrets, and is not too old.
func (h *hook) verify(header http.Header, body []byte, now time.Time) *refusal {
	s := schemes[h.Verify].read(h, header)
	if len(s.signatures) == 0 {
		return unsigned
	}
	if !h.signedWith(h.Secret, s, body) && !h.signedWith(h.OldSecret, s, body) {
		return wrongSignature
	}
	at, err := strconv.ParseInt(s.at, 10, 64)
	if schemes[h.Verify].timed && (err != nil || now.Sub(time.Unix(at, 0)).Abs() > tolerance) {
		return expired
	}
	return nil
}

func (h *hook) signedWith(secret config.Secret, s signed, body []byte) bool {
	key, err := macKey(h.Verify, secret)
	if err != nil || len(key) == 0 {
		return false
	}
	mac := hmac.New(hashes[h.Hash], key)
	mac.Write([]byte(s.before))
	mac.Write(body)
	right := mac.Sum(nil)
	for _, text := range s.signatures {
		decode := base64.StdEncoding.Strict().DecodeString
		if len(text) == hex.EncodedLen(len(right)) {
			decode = hex.DecodeString
		}
		if given, err := decode(text); err == nil && hmac.Equal(given, right) {
			return true
		}
	}
	return false
}
