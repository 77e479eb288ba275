package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/shipping"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/saved"
)

// This file has what the API adds for the handlers of plans: their secrets, and the customer of their messages.

// configuredHost is a Host that shows its configuration.
type configuredHost interface{ Config() *config.Config }

// ownerOf returns the owner of a job, which is zero if the job belongs to no plan.
func (s *Server) ownerOf(job string) record.Owner {
	if h, ok := s.host.(shippingHost); ok {
		return h.Shipping().Owners.Of(job)
	}
	return record.Owner{}
}

// bindCustomers gives each message for a handler of a plan the customer of that handler. So a sender cannot take the turns of
// another customer in a fair queue, or have its dead letters counted there.
func (s *Server) bindCustomers(ctx context.Context, queue string, ms []drivers.Message) error {
	h, ok := s.host.(configuredHost)
	if !ok {
		return nil
	}
	c := h.Config()
	q := c.Queues[queue]
	from := callerIn(ctx)
	for i := range ms {
		m := &ms[i]
		handler := q.Route(m.Job)
		if !from.owns(handler) { // the queue gives the message to another handler than it names
			return from.outside(fmt.Sprintf("job %.100q of queue %.100q", m.Job, queue))
		}
		customer := s.ownerOf(handler).Customer
		if customer == "" {
			continue
		}
		if err := from.allowSteering(*m); err != nil {
			return err
		}
		if err := errors.Join(bindCustomer(m, c.Customer, customer), bindCustomer(m, q.Fair, customer)); err != nil {
			return err
		}
	}
	return nil
}

// allowSteering refuses a message by which a token with plans would reach or overtake others. A reply has a body that the token's
// handler chooses, and goes to an address at the broker.
func (c caller) allowSteering(m drivers.Message) error {
	if len(c.scope.Plans) == 0 {
		return nil
	}
	if _, replies := m.Headers.Get(abi.HeaderReplyTo); replies {
		return fmt.Errorf("%w: token %s is limited to plans, so it cannot set %s; ask for the result with GET /v1/messages/ID",
			errForbidden, c.name, abi.HeaderReplyTo)
	}
	out, err := m.Outgoing("any") // the queue refuses an invalid message with this same error
	if err == nil && out.Headers.Level() == drivers.High && c.scope.OnlyCustomer() != "" {
		return fmt.Errorf("%w: token %s is limited to one customer, so it cannot send with high priority", errForbidden, c.name)
	}
	return nil
}

// bindCustomer writes a customer into the header that a key names. It does not change a payload, so it only checks that.
func bindCustomer(m *drivers.Message, key limit.Key, customer string) error {
	if name, ok := strings.CutPrefix(string(key), "header:"); ok {
		m.Headers = m.Headers.Clone()
		m.Headers.Del(name)
		m.Headers.Set(name, customer)
		return nil
	}
	if named := key.Of(m.Headers, m.Payload); named != "" && named != customer {
		return fmt.Errorf("the job %s belongs to the customer %s, but the message names %.100q at %s: %w",
			m.Job, customer, named, key, drivers.ErrInvalid)
	}
	return nil
}

// secretsRequest is the body of a change of secrets.
type secretsRequest struct {
	Set    map[string]string `json:"set,omitempty"`
	Delete []string          `json:"delete,omitempty"`
}

// maxSecretsText is the size of secrets in JSON, where a byte can take six.
const maxSecretsText = 8 * shipping.MaxSecretBytes

// readSecrets reads JSON that has secrets. Its errors quote nothing of that text.
func readSecrets(from io.Reader, into any, example string) error {
	text, err := io.ReadAll(io.LimitReader(from, maxSecretsText+1))
	if err != nil {
		return err
	}
	if len(text) > maxSecretsText {
		return fmt.Errorf("the secrets are too large; a handler can have %d bytes of them", shipping.MaxSecretBytes)
	}
	text, err = saved.Text(text) // the decoder would replace bytes that are not UTF-8
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err != nil || !json.Valid(text) || d.Decode(into) != nil {
		return fmt.Errorf("the secrets must be JSON in UTF-8, such as %s", example)
	}
	return nil
}

// changeSecrets is the changer of POST /v1/handlers/JOB/secrets.
func changeSecrets(_ http.ResponseWriter, r *http.Request, shipper *shipping.Shipper, job string) (shipping.Change, error) {
	if r.URL.RawQuery != "" {
		return shipping.Change{}, fmt.Errorf("this route takes JSON in its body, and no query: %w", drivers.ErrInvalid)
	}
	var req secretsRequest
	if err := readSecrets(r.Body, &req, `{"set":{"API_KEY":"..."},"delete":["OLD_KEY"]}`); err != nil {
		return shipping.Change{}, &bodyError{err}
	}
	return shipper.ChangeSecrets(r.Context(), job, shipping.SecretChange{Set: req.Set, Delete: req.Delete})
}

func (s remoteShipper) ChangeSecrets(ctx context.Context, job string, c shipping.SecretChange) (shipping.Change, error) {
	return s.change(ctx, http.MethodPost, handlerPath(job)+"/secrets", secretsRequest{c.Set, c.Delete})
}
