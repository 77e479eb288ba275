package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/service"
	"github.com/guesthand/guesthand/host/internal/shipping"
)

// changeBudget is how long the answer to a change of a handler may take: the module arrives, and the host compiles it.
const changeBudget = time.Hour

// shippingHost is a Host that keeps versions of its handlers.
type shippingHost interface {
	Shipping() *shipping.Shipper
}

var _ shippingHost = (*host.Host)(nil)

// shipper returns the host's Shipper. If the host has none, it answers the request and returns nil.
func (s *Server) shipper(w http.ResponseWriter) *shipping.Shipper {
	h, ok := s.host.(shippingHost)
	if !ok {
		s.fail(w, http.StatusNotImplemented, fmt.Errorf("%w, and takes modules only with PUT /v1/handlers/JOB: %w",
			service.ErrNoShipping, drivers.ErrUnsupported))
		return nil
	}
	return h.Shipping()
}

// versions handles GET /v1/handlers/JOB/versions.
func (s *Server) versions(w http.ResponseWriter, r *http.Request) {
	c := callerOf(r)
	job := r.PathValue("job")
	if own := s.view.ownHandlers(r.Context()); !c.names(job) && !own(job) { // the Shipper checks the caller's plans
		s.fail(w, http.StatusForbidden, c.outsideHandler(job))
		return
	}
	if shipper := s.shipper(w); shipper != nil {
		all, err := shipper.Versions(shipping.Within(r.Context(), c.scope), job)
		respond(s, w, c.visibleVersions(all), err)
	}
}

// changer carries out a request that changes the handler of a job.
type changer func(w http.ResponseWriter, r *http.Request, shipper *shipping.Shipper, job string) (shipping.Change, error)

// changing returns the handler of a route that changes a job's handler.
func (s *Server) changing(change changer) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		job := r.PathValue("job")
		if err := callerOf(r).allowDeploy(job); err != nil {
			s.fail(w, http.StatusForbidden, err)
			return
		}
		shipper := s.shipper(w)
		if shipper == nil {
			return
		}
		// This fails only if the connection is closed or has no deadlines.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(changeBudget))
		done, err := change(w, r.WithContext(shipping.Within(r.Context(), callerOf(r).scope)), shipper, job)
		var body *bodyError
		switch {
		case errors.As(err, &body):
			s.badBody(w, body.error)
		case err != nil:
			s.fail(w, statusOfChange(err), err)
		default:
			auditDetails(w, "version", done.Version, "digest", done.Digest)
			s.answer(w, http.StatusOK, done)
		}
	}
}

// bodyError means that a request's body is wrong, or did not arrive.
type bodyError struct{ error }

// statusOfChange is statusOf for a change of a handler.
func statusOfChange(err error) int {
	var disk *fs.PathError
	switch {
	case errors.Is(err, shipping.ErrConflict):
		return http.StatusConflict
	case errors.Is(err, shipping.ErrRefused):
		return http.StatusUnprocessableEntity
	case errors.Is(err, drivers.ErrQuota):
		return http.StatusInsufficientStorage
	case errors.Is(err, drivers.ErrClosed), errors.Is(err, errManyDeploys):
		return http.StatusServiceUnavailable
	case errors.As(err, &disk):
		return http.StatusInternalServerError
	}
	return statusOf(err)
}

// rollbackRequest is the body of a rollback.
type rollbackRequest struct {
	Version versionName `json:"version,omitempty"`
	Number  *int        `json:"number,omitempty"`
	Label   *string     `json:"label,omitempty"`
}

// name returns the version that the request means. An empty number or label must not mean the previous version.
func (r rollbackRequest) name() (n shipping.Name, err error) {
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

// versionName is a version's number, its label, or the beginning of its digest.
type versionName string

// UnmarshalJSON implements json.Unmarshaler. It also takes a number, because answers have versions as numbers.
func (v *versionName) UnmarshalJSON(b []byte) error {
	if _, err := strconv.Atoi(string(b)); err == nil {
		*v = versionName(b)
		return nil
	}
	return json.Unmarshal(b, (*string)(v))
}

// rollback is the changer of POST /v1/handlers/JOB/rollback.
func rollback(w http.ResponseWriter, r *http.Request, shipper *shipping.Shipper, job string) (shipping.Change, error) {
	var req rollbackRequest
	if err := readOptionalJSON(w, r, &req); err != nil {
		return shipping.Change{}, err
	}
	name, err := req.name()
	if err != nil {
		return shipping.Change{}, err
	}
	return shipper.Rollback(r.Context(), job, name, callerOf(r).name)
}

// decisionRequest is the body of a decision about a canary.
type decisionRequest struct {
	ID string `json:"id,omitempty"` // "" means whichever canary runs
}

// deciding returns the changer of POST /v1/handlers/JOB/canary/accept, or of .../reject.
func deciding(accept bool) changer {
	return func(w http.ResponseWriter, r *http.Request, shipper *shipping.Shipper, job string) (shipping.Change, error) {
		var req decisionRequest
		if err := readOptionalJSON(w, r, &req); err != nil {
			return shipping.Change{}, err
		}
		return shipper.Decide(r.Context(), job, req.ID, accept, callerOf(r).name)
	}
}

// readOptionalJSON is readJSON for a route that takes no query, and whose body may be empty.
func readOptionalJSON(w http.ResponseWriter, r *http.Request, v any) error {
	if r.URL.RawQuery != "" { // ?version=3 must not roll back to another version
		return fmt.Errorf("this route takes JSON in its body, and no query: %w", drivers.ErrInvalid)
	}
	if err := readJSON(w, r, v); err != nil && !errors.Is(err, io.EOF) {
		return &bodyError{err}
	}
	return nil
}

// removeJob is the changer of DELETE /v1/handlers/JOB.
func removeJob(_ http.ResponseWriter, r *http.Request, shipper *shipping.Shipper, job string) (shipping.Change, error) {
	q, err := strictQuery(r, "values", "use_file")
	if err != nil {
		return shipping.Change{}, err
	}
	how := shipping.Removal{Token: callerOf(r).name}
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
func strictQuery(r *http.Request, known ...string) (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("the query cannot be read (%v): %w", err, drivers.ErrInvalid)
	}
	for name := range q {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("the query has %.100q, but this route takes only %s: %w", name, strings.Join(known, ", "), drivers.ErrInvalid)
		}
	}
	return q, nil
}
