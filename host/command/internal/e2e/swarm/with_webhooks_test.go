package swarm_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

const webhookSettings = `
webhooks.shop = { queue = "r", job = "work", verify = "hmac", secret = "env:SHOP", signature = "X-Signature", id = "header:X-Event" }
`

// withWebhooks is a provider that often repeats its requests. The promises about all messages show that each event runs once.
func withWebhooks(w *world) feature {
	const why = "a wrong signature"
	request := func(m *message, secret string) answer {
		signature := hmac.New(sha256.New, []byte(featuretest.Env(secret)))
		signature.Write([]byte(m.payload()))
		return w.call("POST /webhooks/shop", m.payload(), "X-Signature", hex.EncodeToString(signature.Sum(nil)), "X-Event", m.name)
	}
	newEvent := func() *message {
		return w.newMessage(nil, plain, func(m *message) { m.queue, m.job, m.customer = "r", "work", "" })
	}
	deliver := func() {
		m, began := newEvent(), time.Now()
		for range 1 + w.IntN(3) {
			request(m, "SHOP").must()
		}
		m.sending = span{began, time.Now()}
	}
	mistake := func() {
		m := newEvent()
		w.forbid(why, 0, func(other *message, _ event) bool { return other == m })
		if request(m, "OTHER").or(http.StatusUnauthorized) {
			w.broken("the request for %s was taken, in spite of %s", m, why)
		}
	}
	return feature{name: "webhooks", settings: func() string { return webhookSettings }, acts: []act{{2, deliver}, {1, mistake}},
		promises: []func(){w.bansHold(why)}}
}
