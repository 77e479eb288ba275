package payloads

import (
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/fields"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Viewer applies the ledger's rules to unfinished messages, whether or not the ledger keeps payloads. It serves one answer,
// because it remembers the settings of handlers.
type Viewer struct {
	Config  *config.Config
	Plugins *plugindir.Directory // nil if no host runs
	Queue   string
	Limit   int // the most bytes of a payload

	keeper   keeper
	handlers map[string]*shown
}

// shown has the rules for the messages of one handler.
type shown struct {
	handler  *config.Handler
	redacted []string
	masker   masker
	used     time.Duration // by the masking of a customer's messages so far
}

// viewTime is the processor time for masking all messages of one customer's handler in one answer. Later payloads are replaced as a whole.
const viewTime = 4 * maskTime

// Message returns what may be shown of a message, or nil if its handler hides it. size is that of the whole payload, of which
// d may have only the beginning.
func (v *Viewer) Message(d *drivers.Delivery, size int) *ledger.Message {
	queue := v.Config.Queues[v.Queue]
	job := queue.Route(d.Job)
	rules, known := v.handlers[job]
	if !known {
		if v.handlers == nil {
			v.handlers = map[string]*shown{}
		}
		rules = v.rulesOf(job)
		v.handlers[job] = rules
	}
	if rules == nil {
		return nil
	}
	m := rules.masker
	if size > len(d.Payload) { // the masker must see that the payload goes on
		m.reads = max(0, min(m.reads, len(d.Payload)-1))
	}
	var message *ledger.Message
	rules.used += bounded(rules.handler, func(spent func() bool) {
		if rules.used > viewTime {
			spent = func() bool { return true }
		}
		m.fields = fields.Redactor(rules.redacted, m.head(d.Payload), d.Headers, spent)
		message = m.payload(d.Payload, v.Limit)
		m.addHeaders(message, d.Headers, rules.redacted, queue.Format)
	})
	message.Size = size
	message.Whole = message.Whole && size == len(d.Payload) && d.Broken == ""
	return message
}

// rulesOf returns nil if the messages of a job are hidden.
func (v *Viewer) rulesOf(job string) *shown {
	var p *plugindir.Plugin
	state := plugindir.Absent
	if v.Plugins != nil {
		p, state = v.Plugins.Acquire(job)
	}
	if p != nil {
		defer p.Release()
		return v.rules(p, p.Handler())
	}
	h, err := v.Config.Handler(job, nil)
	if err != nil || state != plugindir.Absent { // the handler has settings that are not known, and they may hide the payload
		return nil
	}
	return v.rules(nil, &h)
}

func (v *Viewer) rules(p *plugindir.Plugin, h *config.Handler) *shown {
	if h.HidePayload {
		return nil
	}
	rules := &shown{handler: h, redacted: h.Redacted(), masker: newMasker(v.Limit, h.Redacted())}
	rules.masker.scrubbers = v.keeper.scrubbersOf(v.Config, p, h)
	return rules
}
