package webhooks

import (
	"bytes"
	"net/http"
	"net/url"

	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// This file answers the requests with which providers try an address. None of them becomes a message.

// maxHandshake bounds an unsigned body that the host reads, and a challenge that it echoes.
const maxHandshake = 4 << 10

func plainText(text string) api.File { return api.File{Type: "text/plain", Content: []byte(text)} }

// greet answers a GET or a HEAD.
func greet(w *Webhooks, r *api.Request) (any, error) {
	r.Writer.Header().Set("Connection", "close") // strangers cannot keep connections open
	h, err := w.find(r)
	if err != nil {
		return nil, err
	}
	return w.shake(h, h.challengeIn(r.Request, nil)), nil
}

func (w *Webhooks) shake(h *hook, echo string) api.File {
	w.requests.WithLabelValues(h.Name, "challenge").Inc()
	return plainText(echo)
}

// challengeIn returns the value of the field that the setting challenge names, from the query or from a form.
func (h *hook) challengeIn(r *http.Request, body []byte) string {
	for _, fields := range []url.Values{r.URL.Query(), formOf(body)} {
		if value := fields.Get(h.Challenge); h.Challenge != "" && value != "" && len(value) <= maxHandshake {
			return value
		}
	}
	return ""
}

// formOf returns nil for JSON, whose texts can look like fields.
func formOf(body []byte) url.Values {
	if len(body) > maxHandshake || bytes.ContainsAny(body, `{"`) {
		return nil
	}
	fields, _ := url.ParseQuery(string(body)) // it keeps the fields that are valid
	return fields
}

// handshake returns the answer to a POST that only tries the address. A signed request is an event, whatever fields it has, unless its
// provider is known to send such handshakes.
func (h *hook) handshake(r *http.Request, body []byte, isSigned bool) (echo string, is bool) {
	switch {
	case h.Verify == slack && formOf(body).Get("ssl_check") == "1":
		return "", true
	case !isSigned:
		echo = h.challengeIn(r, body)
		return echo, echo != ""
	case h.Verify == slack && limit.Key("json:/type").Of(nil, body) == "url_verification":
		return limit.Key("json:/challenge").Of(nil, body), true
	}
	return "", false
}
