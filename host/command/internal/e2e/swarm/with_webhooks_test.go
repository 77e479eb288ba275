package swarm_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"time"

	"github.com/guesthand/guesthand/host/internal/features/webhooks"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

const webhookSettings = `
webhooks.shop = { queue = "r", job = "work", verify = "hmac", secret = "env:SHOP", signature = "X-Signature", id = "header:X-Event", customer = "header:X-Shop" }
`

// withWebhooks is a provider that often repeats its requests. The promises about all messages show that each event runs once.
func withWebhooks(w *world) feature {
	const keyWindow = 2*time.Minute + time.Second
	var delivered []*message
	const why = "a wrong signature"
	request := func(m *message, secret string) answer {
		signature := hmac.New(sha256.New, []byte(featuretest.Env(secret)))
		signature.Write([]byte(m.payload()))
		return w.call("POST /webhooks/shop", m.payload(), "X-Signature", hex.EncodeToString(signature.Sum(nil)), "X-Event", m.name, "X-Shop", m.customer)
	}
	newEvent := func() *message {
		return w.newMessage(nil, plain, func(m *message) { m.queue, m.job = "r", "work" })
	}
	deliver := func() {
		m, began := newEvent(), time.Now()
		for range 1 + w.IntN(3) {
			request(m, "SHOP").must()
		}
		m.sending = span{began, time.Now()}
		delivered = append(delivered, m)
	}
	// repeat comes when the broker has forgotten the key. After a restore it may bring a lost event, which then must run.
	repeat := func(m *message) {
		if m == nil || time.Since(m.sending.until) < keyWindow || w.excuse(m) != "" && !w.lost(m.sending) {
			return
		}
		began, wasLost := time.Now(), w.lost(m.sending)
		a := request(m, "SHOP")
		switch again := read[webhooks.Received](a); {
		case !again.Duplicate && w.calm():
			w.broken("a late repeat of %s has become a message", m)
		case !again.Duplicate || a.repeated || wasLost:
			if m.repeats = true; len(w.eventsOf(m, "began")) == 0 { // it is owed from now on
				m.sending = span{began, time.Now()}
			}
		}
	}
	mistake := func() {
		m := newEvent()
		w.forbid(why, 0, func(other *message, _ event) bool { return other == m })
		if request(m, "OTHER").or(http.StatusUnauthorized) {
			w.broken("the request for %s was taken, in spite of %s", m, why)
		}
	}
	return feature{name: "webhooks", settings: func() string { return webhookSettings }, acts: []act{{2, deliver}, {1, mistake}},
		windDown: func() {
			if len(delivered) > 0 && w.broker.simulated { // only simulated time is free
				time.Sleep(keyWindow)
			}
			for _, m := range delivered {
				repeat(m)
			}
		},
		promises: []func(){w.bansHold(why)}}
}
