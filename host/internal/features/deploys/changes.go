package deploys

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// RollbackRequest is the body of a rollback.
type RollbackRequest struct {
	Version VersionName `json:"version,omitempty"`
	Number  *int        `json:"number,omitempty"`
	Label   *string     `json:"label,omitempty"`
}

// name returns the version that the request means. An empty number or label must not mean the previous version.
func (r RollbackRequest) name() (n shipping.Name, err error) {
	switch {
	case r.Number == nil && r.Label == nil:
		n.Any = string(r.Version)
	case r.Version == "" && r.Label == nil && *r.Number > 0:
		n.Number = *r.Number
	case r.Version == "" && r.Number == nil && *r.Label != "":
		n.Label = *r.Label
	default:
		err = fmt.Errorf("name a version with only one of version, number (from 1) and label (not empty): %w", drivers.ErrInvalid)
	}
	return n, err
}

// VersionName is a version's number, its label, or the beginning of its digest.
type VersionName string

// UnmarshalJSON implements json.Unmarshaler. It also takes a number, because answers have versions as numbers.
func (v *VersionName) UnmarshalJSON(b []byte) error {
	if _, err := strconv.Atoi(string(b)); err == nil {
		*v = VersionName(b)
		return nil
	}
	return json.Unmarshal(b, (*string)(v))
}

// rollback is the changer of POST /v1/handlers/JOB/rollback.
func rollback(r *api.Request, shipper *shipping.Shipper, job string) (shipping.Change, error) {
	var req RollbackRequest
	if err := readOptionalJSON(r, &req); err != nil {
		return shipping.Change{}, err
	}
	name, err := req.name()
	if err != nil {
		return shipping.Change{}, err
	}
	return shipper.Rollback(r.Context(), job, name, r.Caller.Name)
}

// DecisionRequest is the body of a decision about a canary.
type DecisionRequest struct {
	ID string `json:"id,omitempty"` // "" means whichever canary runs
}

// deciding returns the changer of POST /v1/handlers/JOB/canary/accept, or of .../reject.
func deciding(accept bool) changer {
	return func(r *api.Request, shipper *shipping.Shipper, job string) (shipping.Change, error) {
		var req DecisionRequest
		if err := readOptionalJSON(r, &req); err != nil {
			return shipping.Change{}, err
		}
		return shipper.Decide(r.Context(), job, req.ID, accept, r.Caller.Name)
	}
}

// readOptionalJSON is api.Request.Decode for a route that takes no query, and whose body may be empty.
func readOptionalJSON(r *api.Request, v any) error {
	if r.URL.RawQuery != "" { // ?version=3 must not roll back to another version
		return fmt.Errorf("this route takes JSON in its body, and no query: %w", drivers.ErrInvalid)
	}
	if err := r.Decode(v); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// removeJob is the changer of DELETE /v1/handlers/JOB.
func removeJob(r *api.Request, shipper *shipping.Shipper, job string) (shipping.Change, error) {
	q, err := strictQuery(r, "values", "use_file")
	if err != nil {
		return shipping.Change{}, err
	}
	how := shipping.Removal{Token: r.Caller.Name, ByCustomer: r.Caller.Scope.OnlyCustomer() != ""}
	for name, to := range map[string]*bool{"values": &how.Values, "use_file": &how.UseFile} {
		if !q.Has(name) {
			continue
		}
		if *to, err = strconv.ParseBool(q.Get(name)); err != nil {
			return shipping.Change{}, fmt.Errorf("%s is %.100q, but must be true or false: %w", name, q.Get(name), drivers.ErrInvalid)
		}
	}
	return shipper.Remove(r.Context(), job, how)
}

// strictQuery returns a query that has only known names. URL.Query would drop "canary=10%", and the version would get all messages.
func strictQuery(r *api.Request, known ...string) (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("the query cannot be read (%v): %w", err, drivers.ErrInvalid)
	}
	for _, name := range slices.Sorted(maps.Keys(q)) {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("the query has %.100q, but this route takes only %s: %w", name, strings.Join(known, ", "), drivers.ErrInvalid)
		}
	}
	return q, nil
}

// SecretsRequest is the body of a change of secrets.
type SecretsRequest struct {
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
func changeSecrets(r *api.Request, shipper *shipping.Shipper, job string) (shipping.Change, error) {
	if r.URL.RawQuery != "" {
		return shipping.Change{}, fmt.Errorf("this route takes JSON in its body, and no query: %w", drivers.ErrInvalid)
	}
	var req SecretsRequest
	if err := readSecrets(r.Body, &req, `{"set":{"API_KEY":"..."},"delete":["OLD_KEY"]}`); err != nil {
		return shipping.Change{}, &api.BodyError{Err: err}
	}
	return shipper.ChangeSecrets(r.Context(), job, shipping.SecretChange{Set: req.Set, Delete: req.Delete})
}
