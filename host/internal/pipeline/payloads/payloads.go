// Package payloads gives the ledger's row of a run what it may keep of the message: the beginning of its payload, and the
// headers of its producer. It takes out secrets and the fields that the handler redacts. It takes those fields out of logs too.
package payloads

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/cputime"
	"github.com/guesthand/guesthand/host/internal/base/fields"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

const (
	// secretMargin is how much is read beyond the cut, in bytes, so that a secret across the cut is found.
	secretMargin = 4 << 10
	// fieldMargin is the same for a handler that redacts fields. Nested fields are found best in a text that is not cut off.
	fieldMargin = 256 << 10
	// readForLog is how much of a payload is searched for the values that a log must not have, in bytes.
	readForLog = 1 << 20
	// maxHeaderBytes bounds the headers that a run keeps, and maxWithheld the names of the others.
	maxHeaderBytes = 8 << 10
	maxWithheld    = 32
	// maskTime is the processor time for the search of fields in one log or message of a customer's handler. A text that needs
	// more is replaced as a whole.
	maskTime = 500 * time.Millisecond
)

// Stage returns the stage that completes the ledger's rows.
func Stage() stage.Stage {
	k := new(keeper)
	return stage.Stage{MaskLog: maskLog, Persist: k.maskEarly, Describe: k.describe,
		Uses: func(a *stage.Attempt) bool { return a.Queue.Host.Config().Ledger.Payloads != 0 }}
}

func maskLog(h *config.Handler, d *drivers.Delivery, log string) string {
	names := h.Redacted()
	if len(names) == 0 {
		return log
	}
	head := d.Payload[:min(len(d.Payload), readForLog)]
	bounded(h, func(spent func() bool) { log = string(fields.Redactor(names, head, d.Headers, spent)([]byte(log))) })
	return log
}

// bounded calls mask. For a customer's handler that has something to hide, it bounds the work, and returns its processor time.
// For any other handler, spent is nil and the result is 0.
func bounded(h *config.Handler, mask func(spent func() bool)) time.Duration {
	if h.Plan == "" || len(h.Redact)+len(h.Secrets) == 0 {
		mask(nil)
		return 0
	}
	return cputime.Measure(func(m *cputime.Meter) {
		mask(func() bool {
			now := time.Now()
			m.Tick(now)
			return m.Exceeds(maskTime, now)
		})
	})
}

type keeper struct{ known atomic.Pointer[knownSecrets] }

// knownSecrets finds the secrets of a configuration.
type knownSecrets struct {
	config *config.Config
	scrub  *secrets.Scrubber
}

// masked is what a row may have of a message under a handler's settings.
type masked struct {
	handler *config.Handler
	message *ledger.Message
}

// maskEarly masks the message of a plan's handler in the goroutine that runs the message, also if it ends without a run. Masking can
// be slow, and later it would hold up the one goroutine that writes the rows of all customers.
func (k *keeper) maskEarly(a *stage.Attempt) *stage.End {
	if a.Queue.Host.Config().Ledger.Payloads == 0 {
		return nil
	}
	if h := settingsOf(a); h != nil && h.Plan != "" && len(h.Redact) > 0 && stage.Find[masked](a.Notes) == nil {
		message, used := k.mask(a, h)
		*stage.Note[masked](&a.Notes) = masked{h, message}
		a.Result.CPU += used
	}
	return nil
}

// settingsOf returns the settings of a message's handler, or nil if the handler is absent.
func settingsOf(a *stage.Attempt) *config.Handler {
	if a.Handler != nil { // it is nil after a cancellation, for example
		return a.Handler
	}
	p, _ := a.Queue.Host.Plugins.Acquire(a.Job)
	if p == nil {
		return nil
	}
	defer p.Release()
	return p.Handler()
}

func (k *keeper) describe(a *stage.Attempt, row *ledger.Row) {
	if a.Queue.Host.Config().Ledger.Payloads == 0 {
		return
	}
	h := settingsOf(a)
	if h == nil { // the sidecar of an absent handler may want to hide the payload
		return
	}
	if early := stage.Find[masked](a.Notes); early != nil && early.handler == h {
		row.Message = early.message
		return
	}
	var used time.Duration
	row.Message, used = k.mask(a, h)
	row.CPU += used
	a.Result.CPU += used
}

// mask returns what a row may have of the message, or nil, and the processor time that counts for the handler.
func (k *keeper) mask(a *stage.Attempt, h *config.Handler) (message *ledger.Message, used time.Duration) {
	c := a.Queue.Host.Config()
	if c.Ledger.Payloads == 0 || h.HidePayload {
		return nil, 0
	}
	used = bounded(h, func(spent func() bool) {
		names := h.Redacted()
		m := newMasker(c.Ledger.Payloads, names)
		if len(names) > 0 {
			m.fields = fields.Redactor(names, m.head(a.Payload), a.Headers, spent)
		}
		m.scrubbers = k.scrubbersOf(c, a.Plugin, h)
		message = m.payload(a.Payload, c.Ledger.Payloads)
		m.addHeaders(message, a.Headers, names, a.Queue.Config().Format)
		if a.Subject == "" {
			return
		}
		// A message that is sent again gets its subject from this header.
		if subject := (drivers.Header{abi.HeaderFirstSubject: {a.Subject}}); subject.Validate() == nil {
			m.addHeaders(message, subject, names, "")
		}
	})
	return message, used
}

// scrubbersOf returns what finds the secrets in the messages of a handler. p may be nil.
func (k *keeper) scrubbersOf(c *config.Config, p *plugindir.Plugin, h *config.Handler) (all [2]*secrets.Scrubber) {
	all[0] = ownSecrets(p, h)
	if h.Plan == "" { // a customer must not be able to test guesses at the operator's secrets
		all[1] = k.secretsOf(c)
	}
	return all
}

func ownSecrets(p *plugindir.Plugin, h *config.Handler) *secrets.Scrubber {
	if p != nil && !p.Idle() {
		return p.Module().Scrubber()
	}
	return secrets.NewScrubber(h.Secrets, h.Injected())
}

// secretsOf covers the tokens and all handlers of the configuration, because one handler can send its secret to another.
func (k *keeper) secretsOf(c *config.Config) *secrets.Scrubber {
	if known := k.known.Load(); known != nil && known.config == c {
		return known.scrub
	}
	all := []map[string]string{{"admin.token": string(c.Admin.Token)}}
	for name, t := range c.Admin.Tokens {
		all = append(all, map[string]string{"admin.tokens." + name: string(t.Token)})
	}
	for _, h := range c.Handlers {
		all = append(all, h.Secrets, h.Injected())
	}
	known := &knownSecrets{c, secrets.NewScrubber(all...)}
	k.known.Store(known)
	return known.scrub
}

// masker takes out of the texts of one message what must not be kept.
type masker struct {
	fields    func([]byte) []byte
	scrubbers [2]*secrets.Scrubber
	reads     int // the most bytes of a payload
}

// newMasker returns a masker that reads enough for limit bytes of a payload. It masks nothing yet.
func newMasker(limit int, redacted []string) masker {
	m := masker{fields: func(text []byte) []byte { return text }, reads: limit + secretMargin}
	if len(redacted) > 0 {
		m.reads = limit + fieldMargin
	}
	return m
}

func (m *masker) head(payload []byte) []byte { return payload[:min(len(payload), m.reads)] }

// mask leaves the fragments of secrets, such as the server of a secret URL, because a payload with a mask cannot be sent again.
func (m *masker) mask(text []byte) []byte {
	return m.fields(m.scrubbers[1].Whole(m.scrubbers[0].Whole(text)))
}

func (m *masker) payload(payload []byte, limit int) *ledger.Message {
	head := m.head(payload)
	kept := m.mask(head)
	if len(head) < len(payload) { // the end of head may be a part of a secret
		kept = m.scrubbers[1].Bytes(m.scrubbers[0].Bytes(kept))
	}
	kept = cut(kept, limit)
	// The copy does not keep the broker's buffer in memory.
	return &ledger.Message{Payload: bytes.Clone(kept), Size: len(payload), Whole: bytes.Equal(kept, payload)}
}

// cut returns at most limit bytes. It does not split a character, because the rest would then count as binary.
func cut(text []byte, limit int) []byte {
	if len(text) <= limit {
		return text
	}
	for end := limit; end >= max(0, limit-utf8.UTFMax+1); end-- {
		if utf8.RuneStart(text[end]) {
			return text[:end]
		}
	}
	return text[:limit]
}

var (
	// notOfProducers are the beginnings of the headers that guesthand, NATS and RabbitMQ set.
	notOfProducers = []string{abi.HeaderPrefix, "Nats-", "x-death", "x-first-death-", "x-last-death-", "x-opt-deaths",
		"x-delivery-count", "x-acquired-count", "x-received-from", "x-stream-offset"}
	// lasting are the headers of guesthand that a message has again if it is sent again.
	lasting = []string{abi.HeaderPriority, abi.HeaderMaxAttempts, abi.HeaderMaxDelays, abi.HeaderFirstSubject}
	// ofOneSend are further headers that describe one send of a message, by the format of its queue.
	ofOneSend = map[string][]string{
		"": {abi.HeaderTraceparent, "tracestate"},
		"celery": {abi.HeaderTraceparent, "tracestate", "id", "eta", "expires", "retries", "root_id", "parent_id", "group", "group_index",
			"argsrepr", "kwargsrepr", "redelivered", "Celery-Chord"},
	}
	// passwords are the headers that are never kept.
	passwords = []string{"Authorization", "Proxy-Authorization", "Cookie", "Set-Cookie", "X-Api-Key"}
)

func hasName(names []string, name string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) })
}

func isKept(name, format string) bool {
	begins := func(prefix string) bool {
		return len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix)
	}
	if slices.ContainsFunc(notOfProducers, begins) {
		return hasName(lasting, name)
	}
	return !hasName(ofOneSend[format], name)
}

func (m *masker) addHeaders(to *ledger.Message, all drivers.Header, redacted []string, format string) {
	var names []string
	for name := range all {
		if isKept(name, format) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	room := maxHeaderBytes
	for _, name := range names {
		values := all[name]
		size := 0
		for _, v := range values {
			size += len(name) + len(v)
		}
		if size > room || hasName(passwords, name) || hasName(redacted, name) || slices.ContainsFunc(values, m.wouldMask) {
			if len(to.Withheld) < maxWithheld {
				to.Withheld = append(to.Withheld, drivers.Shorten(name))
			}
			continue
		}
		if to.Headers == nil {
			to.Headers = map[string][]string{}
		}
		to.Headers[name] = slices.Clone(values)
		room -= size
	}
}

func (m *masker) wouldMask(value string) bool { return string(m.mask([]byte(value))) != value }
