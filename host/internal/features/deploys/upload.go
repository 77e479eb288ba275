package deploys

import (
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// The parts of the form with a new version, in their order.
const (
	MessagePart = "message" // only for a draft
	SidecarPart = "sidecar"
	SecretsPart = "secrets"
	ModulePart  = "module"
)

// maxModule is the size of the largest module in bytes, as in the plug-in directory.
const maxModule = 256 << 20

// maxForm is the size of that form, with room for the sidecar, the secrets and the heads of all parts.
const maxForm = maxModule + 2*shipping.MaxSidecar + maxSecretsText

// formRule tells the sender of a wrong form what would be right.
const formRule = "send multipart/form-data with the optional parts sidecar and secrets first, and the part module last"

// addVersion is the changer of POST /v1/handlers/JOB/versions.
func addVersion(r *api.Request, shipper *shipping.Shipper, job string) (done shipping.Change, err error) {
	u, err := DescribeUpload(r, job, "label", "canary", "successes", "failures", "patience_ms")
	if err != nil {
		return done, err
	}
	err = WithForm(r, &u, nil, func() (err error) {
		done, err = shipper.Deploy(r.Context(), u)
		return err
	})
	return done, err
}

// WithForm fills an upload from the form of a request, and calls use, which reads the module. If message is not nil, the form may
// have that part too.
func WithForm(r *api.Request, u *shipping.Upload, message func(io.Reader) error, use func() error) error {
	kind, attributes, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || kind != "multipart/form-data" || attributes["boundary"] == "" {
		return &api.BodyError{Err: errors.New("it is not a form; " + formRule)}
	}
	body, arrived, err := r.Upload(maxForm)
	if err != nil {
		return err
	}
	defer arrived()
	// A client that is still sending may miss the answer. An error here is the one that the answer reports, or the client is gone.
	defer func() { _, _ = io.Copy(io.Discard, body) }()

	form := &versionForm{parts: multipart.NewReader(body, attributes["boundary"]), arrived: arrived, message: message}
	if err := form.readUntilModule(u); err != nil {
		return &api.BodyError{Err: err}
	}
	module := &upload{body: form}
	u.Module = module
	if err = use(); module.err != nil {
		return &api.BodyError{Err: module.err}
	}
	return err
}

// DescribeUpload returns what the query says about a new version. known are its names beside plan and customer.
func DescribeUpload(r *api.Request, job string, known ...string) (shipping.Upload, error) {
	u := shipping.Upload{Job: job, Token: r.Caller.Name}
	q, err := strictQuery(r, append(known, "plan", "customer")...)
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
	message func(io.Reader) error // nil unless that part may still come
	arrived func()                // is called at the end of the form
	ended   bool
}

// readUntilModule adds the sidecar and the secrets to u, if the form has them.
func (f *versionForm) readUntilModule(u *shipping.Upload) error {
	for {
		part, err := f.parts.NextRawPart()
		switch {
		case errors.Is(err, io.EOF):
			return errors.New("the form has no module; " + formRule)
		case err != nil:
		case part.FormName() == ModulePart:
			f.module = part
			return nil
		case part.FormName() == SidecarPart && u.Sidecar == nil:
			// The result of ReadAll is not nil for an empty part. Upload.Validate refuses the byte beyond the limit.
			u.Sidecar, err = io.ReadAll(io.LimitReader(part, shipping.MaxSidecar+1))
		case part.FormName() == MessagePart && f.message != nil:
			err, f.message = f.message(part), nil
		case part.FormName() == SecretsPart && u.Secrets == nil:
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
	if f.ended {
		return 0, io.EOF
	}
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
	f.ended = true
	f.arrived()
	return n, io.EOF
}

// putModule handles PUT /v1/handlers/JOB. The body is the module.
func putModule(r *api.Request) (any, error) {
	job, err := beginChange(r)
	if err != nil {
		return nil, err
	}
	if len(r.Caller.Scope.Plans) > 0 {
		return nil, fmt.Errorf("%w: token %s is limited to plans, and this route cannot name one; "+
			"use POST /v1/handlers/JOB/versions?plan=NAME", api.ErrForbidden, r.Caller.Name)
	}
	body, arrived, err := r.Upload(maxModule)
	if err != nil {
		return nil, err
	}
	defer arrived()
	module := &upload{body: body}
	switch err := install(r, job, module); {
	case module.err != nil:
		return nil, &api.BodyError{Err: module.err}
	case err != nil:
		return nil, api.WithStatus(http.StatusConflict, fmt.Errorf("deploy: %w", err))
	}
	return struct{}{}, nil
}

// install gives a module to the host in the best way that the host has. Every admin.Host has the last one.
func install(r *api.Request, job string, module io.Reader) error {
	switch h := r.Host.(type) {
	case Host:
		return h.Shipping().DeployLater(shipping.Upload{Job: job, Module: module, Token: r.Caller.Name}, r.Caller.Scope)
	case interface{ DeployFrom(string, io.Reader) error }:
		return h.DeployFrom(job, module)
	}
	whole, err := io.ReadAll(module)
	if err != nil {
		return err
	}
	return r.Host.(interface{ Deploy(string, []byte) error }).Deploy(job, whole)
}

// upload keeps the error of a body, to tell it from an error of the disk.
type upload struct {
	body io.Reader
	err  error
}

// Read implements io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	n, err := u.body.Read(p)
	if !errors.Is(err, io.EOF) {
		u.err = err
	}
	return n, err
}
