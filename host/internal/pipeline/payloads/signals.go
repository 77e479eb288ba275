package payloads

import (
	"github.com/guesthand/guesthand/host/internal/base/fields"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// OfSignal returns what may be kept of a signal, with at most limit bytes of its payload. A signal belongs to no job, so the rules
// of all handlers that may get it apply.
func OfSignal(c *config.Config, handlers []config.Handler, name string, payload []byte, limit int) (string, *ledger.Message) {
	var redacted []string
	hidden := c.Ledger.Payloads == 0
	for _, h := range handlers {
		redacted = append(redacted, h.Redacted()...)
		hidden = hidden || h.HidePayload
	}
	limit = min(limit, c.Ledger.Payloads)
	m := newMasker(limit, redacted)
	m.scrubbers = signalScrubbers(c, handlers)
	name = string(m.mask([]byte(name)))
	if hidden {
		return name, nil
	}
	if len(redacted) > 0 {
		m.fields = fields.Redactor(redacted, m.head(payload), nil, nil)
	}
	return name, m.payload(payload, limit)
}

// SignalNames returns what masks the names of signals, as OfSignal does.
func SignalNames(c *config.Config, handlers []config.Handler) func(string) string {
	m := newMasker(0, nil)
	m.scrubbers = signalScrubbers(c, handlers)
	return func(name string) string { return string(m.mask([]byte(name))) }
}

func signalScrubbers(c *config.Config, handlers []config.Handler) [2]*secrets.Scrubber {
	var own []map[string]string
	for _, h := range handlers {
		own = append(own, h.Secrets, h.Injected())
	}
	return [2]*secrets.Scrubber{secrets.NewScrubber(own...), new(keeper).secretsOf(c)}
}
