package admin

import (
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/shipping"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
)

// The parts of the form with a new version, in their order.
const (
	sidecarPart = "sidecar"
	secretsPart = "secrets"
	modulePart  = "module"
)

// maxForm is the size of that form, with room for the sidecar, the secrets and the heads of all parts.
const maxForm = maxModule + 2*shipping.MaxSidecar + maxSecretsText

// formRule tells the sender of a wrong form what would be right.
const formRule = "send multipart/form-data with the optional parts sidecar and secrets first, and the part module last"

// addVersion is the changer of POST /v1/handlers/JOB/versions.
func (s *Server) addVersion(w http.ResponseWriter, r *http.Request, shipper *shipping.Shipper, job string) (shipping.Change, error) {
	u, err := describeUpload(r, job)
	if err != nil {
		return shipping.Change{}, err
	}
	kind, attributes, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || kind != "multipart/form-data" || attributes["boundary"] == "" {
		return shipping.Change{}, &bodyError{errors.New("it is not a form; " + formRule)}
	}
	arrived, err := s.admitModule(w)
	if err != nil {
		return shipping.Change{}, err
	}
	defer arrived()
	body := http.MaxBytesReader(w, uncounted(r.Body), maxForm)
	// A client that is still sending may miss the answer. An error here is the one that the answer reports, or the client is gone.
	defer func() { _, _ = io.Copy(io.Discard, body) }()

	form := &versionForm{parts: multipart.NewReader(body, attributes["boundary"]), arrived: arrived}
	if err := form.readUntilModule(&u); err != nil {
		return shipping.Change{}, &bodyError{err}
	}
	module := &upload{body: form}
	u.Module = module
	done, err := shipper.Deploy(r.Context(), u)
	if module.err != nil {
		return shipping.Change{}, &bodyError{module.err}
	}
	return done, err
}

// describeUpload returns what the query says about a new version.
func describeUpload(r *http.Request, job string) (shipping.Upload, error) {
	u := shipping.Upload{Job: job, Token: callerOf(r).name}
	q, err := strictQuery(r, "label", "canary", "successes", "failures", "patience_ms", "plan", "customer")
	if err != nil {
		return u, err
	}
	u.Label = q.Get("label")
	u.Plan = q.Get("plan")
	u.Customer = q.Get("customer")
	if (q.Has("plan") && u.Plan == "") || (q.Has("customer") && u.Customer == "") { // probably a variable that is not set
		return u, fmt.Errorf("plan or customer is empty; name one, or leave it out: %w", drivers.ErrInvalid)
	}
	if !q.Has("canary") {
		if q.Get("successes") != "" || q.Get("failures") != "" || q.Get("patience_ms") != "" {
			return u, fmt.Errorf("successes, failures and patience_ms need canary, for example canary=10: %w", drivers.ErrInvalid)
		}
		return u, u.Validate()
	}
	u.Canary = &record.Rules{Successes: shipping.DefaultSuccesses, Failures: shipping.DefaultFailures}
	if u.Canary.Percent, err = strconv.ParseFloat(q.Get("canary"), 64); err != nil {
		return u, fmt.Errorf("canary is %.100q, but must be a number, such as 10 for 10%%: %w", q.Get("canary"), drivers.ErrInvalid)
	}
	for name, to := range map[string]*int{"successes": &u.Canary.Successes, "failures": &u.Canary.Failures, "patience_ms": &u.Canary.PatienceMS} {
		if q.Get(name) == "" {
			continue
		}
		if *to, err = strconv.Atoi(q.Get(name)); err != nil {
			return u, fmt.Errorf("%s is %.100q, but must be a whole number: %w", name, q.Get(name), drivers.ErrInvalid)
		}
	}
	return u, u.Validate()
}

// versionForm reads a form with a new version as it arrives.
type versionForm struct {
	parts   *multipart.Reader
	module  io.Reader
	arrived func() // is called at the end of the form
}

// readUntilModule adds the sidecar and the secrets to u, if the form has them.
func (f *versionForm) readUntilModule(u *shipping.Upload) error {
	for {
		part, err := f.parts.NextRawPart()
		switch {
		case errors.Is(err, io.EOF):
			return errors.New("the form has no module; " + formRule)
		case err != nil:
		case part.FormName() == modulePart:
			f.module = part
			return nil
		case part.FormName() == sidecarPart && u.Sidecar == nil:
			// The result of ReadAll is not nil for an empty part. Upload.Validate refuses the byte beyond the limit.
			u.Sidecar, err = io.ReadAll(io.LimitReader(part, shipping.MaxSidecar+1))
		case part.FormName() == secretsPart && u.Secrets == nil:
			err = readSecrets(part, &u.Secrets, `{"API_KEY":"..."}`)
		default:
			err = fmt.Errorf("the form has an unexpected part %.100q; %s", part.FormName(), formRule)
		}
		if err != nil {
			return err
		}
	}
}

// Read reads the module. It reports the end only if the form ends there too, so that nothing is deployed without a later part.
func (f *versionForm) Read(p []byte) (int, error) {
	n, err := f.module.Read(p)
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	switch part, err := f.parts.NextRawPart(); {
	case err == nil:
		return n, fmt.Errorf("the form has the part %.100q after the module; %s", part.FormName(), formRule)
	case err != io.EOF: // a wrapped io.EOF means that the form breaks off
		return n, fmt.Errorf("the form does not end after the module: %v", err)
	}
	f.arrived()
	return n, io.EOF
}
