package webhooks

import (
	"encoding/base64"
	"errors"
	"net/http"
	"strings"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// scheme is how a provider signs a request. Except for a token, that is an HMAC of the body with some text around it.
type scheme struct {
	read func(h *hook, header http.Header) signed
	// timed is true if the time of the request is signed.
	timed bool
	// largest is the size of the provider's largest bodies, if that is over defaultSize.
	largest int64
	// ids are the places that may have the event's id. The first one with a value counts.
	ids []limit.Key
	// headers are the ones that the handler gets.
	headers []string
}

// signed is what the headers of a request claim.
type signed struct {
	before, after string   // the signed text around the body
	at            string   // the signed time
	signatures    []string // one must be right; a provider sends several while its secret changes
}

const (
	slack    = "slack"
	standard = "standard"
	plain    = "hmac"
	token    = "token"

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
			return signed{s.at + ".", "", s.at, after("v1=", parts...)}
		}},
	"github": {largest: 25 << 20, ids: []limit.Key{"header:X-GitHub-Delivery"},
		headers: []string{"X-Hub-Signature-256", "X-GitHub-Event", "X-GitHub-Delivery", "X-GitHub-Hook-ID",
			"X-GitHub-Hook-Installation-Target-Type", "X-GitHub-Hook-Installation-Target-ID", "X-GitHub-Enterprise-Host"},
		read: func(_ *hook, header http.Header) signed {
			return signed{signatures: after("sha256=", header.Get("X-Hub-Signature-256"))}
		}},
	slack: {timed: true, ids: []limit.Key{"json:/event_id"},
		headers: []string{"X-Slack-Signature", "X-Slack-Request-Timestamp", "X-Slack-Retry-Num", "X-Slack-Retry-Reason"},
		read: func(_ *hook, header http.Header) signed {
			at := header.Get("X-Slack-Request-Timestamp")
			return signed{"v0:" + at + ":", "", at, after("v0=", header.Get("X-Slack-Signature"))}
		}},
	"shopify": {largest: 5 << 20, ids: []limit.Key{"header:X-Shopify-Webhook-Id", "header:" + shopifyEvent, "header:Shopify-Webhook-Id"},
		headers: shopifyHeaders("Hmac-Sha256", "Topic", "Shop-Domain", "API-Version", "Event-Id", "Webhook-Id", "Triggered-At", "Test",
			"Action", "Handle", "Resource-Id"),
		read: func(_ *hook, header http.Header) signed {
			return signed{signatures: after("", header.Get("X-Shopify-Hmac-Sha256"), header.Get("Shopify-Hmac-Sha256"))}
		}},
	standard: {timed: true, ids: []limit.Key{"header:Webhook-Id", "header:Svix-Id"},
		headers: []string{"Webhook-Id", "Webhook-Timestamp", "Webhook-Signature", "Svix-Id", "Svix-Timestamp", "Svix-Signature"},
		read: func(_ *hook, header http.Header) signed {
			prefix := "Webhook-"
			if header.Get("Webhook-Id") == "" { // the id that drops repeats must be the signed one
				prefix = "Svix-"
			}
			at := header.Get(prefix + "Timestamp")
			return signed{header.Get(prefix+"Id") + "." + at + ".", "", at, after("v1,", strings.Fields(header.Get(prefix+"Signature"))...)}
		}},
	plain: {read: readForm},
	token: {read: func(h *hook, header http.Header) signed {
		value := header.Get(h.Signature)
		given := append(after("", value), after("Bearer ", value)...)
		if user, password, ok := (&http.Request{Header: http.Header{authorization: {value}}}).BasicAuth(); ok {
			given = append(given, user+":"+password)
		}
		return signed{signatures: given}
	}},
}

const authorization = "Authorization"

// shopifyHeaders returns each name as Shopify's webhooks have it, and as its newer events do.
func shopifyHeaders(names ...string) (all []string) {
	for _, name := range names {
		all = append(all, "X-Shopify-"+name, "Shopify-"+name)
	}
	return all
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

// macKeys returns the keys with which a provider may compute the HMAC. Standard Webhooks prescribe the decoded secret, but some senders,
// such as Polar, take its text. Others show it with "v1," in front.
func macKeys(verify string, secret config.Secret) ([][]byte, error) {
	switch {
	case verify == standard:
	case verify == token || secret == "":
		return nil, nil
	default:
		return [][]byte{[]byte(secret)}, nil
	}
	text := strings.TrimPrefix(string(secret), "v1,")
	encoded, prefixed := strings.CutPrefix(text, "whsec_")
	key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
	switch {
	case err == nil && len(key) > 0:
		return [][]byte{key, []byte(text)}, nil
	case err != nil && (prefixed || strings.HasPrefix(text, "polar_whs_")):
		return [][]byte{[]byte(text)}, nil
	}
	return nil, errors.New(`is not "whsec_" followed by Base64; copy the provider's signing secret whole. Public keys are not supported`)
}
