package webhooks

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

const nameHeader = "Webhook-Name"

// plainID matches the ids of events that every broker accepts as the id of a message.
var plainID = lazy.Regexp(`^[\w.:-]+$`)

// message returns the message for a request that is verified.
func (h *hook) message(header drivers.Header, body []byte) drivers.Message {
	m := drivers.Message{Job: h.Job, Payload: body, Headers: drivers.Header{}}
	for _, name := range h.Headers {
		if value, ok := header.Get(name); ok {
			m.Headers.Set(name, value)
		}
	}
	m.Headers.Set(nameHeader, h.Name)
	var event string
	for i := 0; i < len(h.IDs) && event == ""; i++ {
		event = h.IDs[i].Of(header, body)
	}
	if len(event) <= drivers.MaxName && plainID.MatchString(event) {
		m.ID = event
	} else if event != "" {
		m.ID = fmt.Sprintf("%.16x", sha256.Sum256([]byte(event)))
	}
	switch action, _ := m.Headers.Get(shopifyEvent); {
	case h.NoID:
	case action != "": // two subscriptions can deliver the same, and one action in a shop can have several topics and bodies
		topic, _ := m.Headers.Get(shopifyTopic)
		m.Key = h.keyOf(action+"\n"+topic, body)
	case event != "":
		m.Key = h.keyOf(event, nil)
	case h.timed(): // such as a command in Slack, which must not run again if its request is repeated
		s := schemes[h.Verify].read(h, http.Header(header))
		m.Key = h.keyOf(s.before+s.after, body)
	}
	return m
}

// keyOfID returns the key of a message from h.message if each repeat of its event has that key, and else "".
func keyOfID(m drivers.Message) string {
	if m.ID == "" {
		return ""
	}
	return m.Key
}

// keyOf returns the idempotency key for what identifies an event.
func (h *hook) keyOf(text string, body []byte) string {
	return fmt.Sprintf("webhook/%s/%.16x", h.Name, sha256.Sum256(append([]byte(text+"\n"), body...)))
}

// signsID reports whether only the provider can choose the id of a request. A stranger who has seen a request with a token has that token anyway.
func (h *hook) signsID() bool {
	return h.Verify == token || len(h.IDs) == 0 || strings.HasPrefix(string(h.IDs[0]), "json:") ||
		h.Verify == standard && h.IDs[0].IsHeader("Webhook-Id")
}

// bindCustomer writes the customer that an event names into the header where the hosts look for it. An event without a valid name still
// becomes a message.
func (h *hook) bindCustomer(c *config.Config, header drivers.Header, m *drivers.Message) error {
	customer, fair := h.Customer.Of(header, m.Payload), c.Queues[h.Queue].Fair
	if config.CheckCustomer(customer) != nil {
		return nil
	}
	if !strings.HasPrefix(string(fair), "header:") { // the event cannot be changed, and keeps its turn
		fair = ""
	}
	return errors.Join(api.BindCustomer(m, cmp.Or(c.Customer, fair), customer), api.BindCustomer(m, fair, customer))
}
