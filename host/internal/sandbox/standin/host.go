package standin

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/send"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/signal"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// Host gives a local run what otherwise only a host has, or says how to give it that. The calls that a sample lists come first.
type Host struct {
	Listed  *StandIn          // may be nil
	Headers drivers.Header    // of the message
	Members []cohort.Member   // of its cohort; nil if they are unknown
	Durable bool              // only such a handler may wait for signals
	Signals map[string]string // their payloads by name
}

func (h Host) lists(name string) bool { return h.Listed != nil && h.Listed.Has(name) }

// Has implements engine.StandIn.
func (h Host) Has(name string) bool {
	return h.lists(name) || name == send.Kind.Name || name == signal.Kind.Name && h.Durable
}

// Answer implements engine.StandIn.
func (h Host) Answer(name string, c *engine.OutsideCall) (a engine.Answer, err error) {
	switch {
	case name == send.Kind.Name && (h.Members != nil || !h.lists(name) || !h.Listed.expects(name)):
		a.Body, err = h.members(c.Target)
		return a, err
	case h.lists(name):
		return h.Listed.Answer(name, c)
	}
	payload, ok := h.Signals[c.Target]
	if !ok {
		return a, fmt.Errorf("%w: only a host receives signals; give invoke --signal NAME=PAYLOAD, or list the signal under \"signal\" "+
			"in a sample's entry", capability.ErrNotGranted)
	}
	return engine.Answer{Body: []byte(payload)}, nil
}

func (h Host) members(target string) ([]byte, error) {
	f, err := send.AskedMembers(target, h.Headers.Get)
	if err != nil {
		return nil, err
	}
	if h.Members == nil {
		return nil, fmt.Errorf("%w: only a host has cohorts; list the members under \"members\" in a sample's entry, or in the file "+
			"of --dead-letter", capability.ErrUnavailable)
	}
	part, err := cohort.PartOf(h.Members, f.Filter)
	if errors.Is(err, drivers.ErrInvalid) {
		return nil, fmt.Errorf("%w: %w", capability.ErrMalformed, err)
	}
	return json.Marshal(part)
}
