package deploys

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

const moduleType, sidecarType api.Media = "application/wasm", "application/toml"

var routes = []api.Route{
	{Pattern: "GET /v1/handlers/{job}/versions", Roles: api.Read | api.Deploy, Reach: api.ByJob, Handle: listVersions,
		Operation: api.Operation{ID: "listVersions", Summary: "The versions of a handler, its canary, and how far each host has come",
			Answer: shipping.Versions{}}},
	{Pattern: "GET /v1/handlers/{job}/versions/{version}/module", Roles: api.Deploy, Reach: api.ByJob,
		Handle:    downloading((*shipping.Shipper).Module, moduleType),
		Operation: api.Operation{ID: "downloadModule", Summary: "The module of a version", Answer: moduleType}},
	{Pattern: "GET /v1/handlers/{job}/versions/{version}/sidecar", Roles: api.Deploy, Reach: api.ByJob,
		Handle:    downloading((*shipping.Shipper).Sidecar, sidecarType),
		Operation: api.Operation{ID: "downloadSidecar", Summary: "The sidecar of a version, unless it grants access", Answer: sidecarType}},
	{Pattern: "GET /v1/handlers/{job}/sidecar", Roles: api.Deploy, Reach: api.ByJob, Handle: ForJob(showSidecar),
		Operation: api.Operation{ID: "getSidecar", Summary: "The sidecar of the version that serves, unless it grants access", Answer: Sidecar{}}},
	{Pattern: "GET /v1/handlers/{job}/settings", Roles: api.Deploy, Reach: api.ByJob, Handle: ForJob(showSettings),
		Operation: api.Operation{ID: "getSettings", Summary: "The limits, grants and config of a job, without secrets",
			Answer: shipping.Settings{}, Parameters: "plan", Own: parameters}},
	{Pattern: "PUT /v1/handlers/{job}/sidecar", Roles: api.Deploy, Reach: api.ByJob, Handle: changing(changeSidecar),
		Operation: api.Operation{ID: "changeSidecar", Summary: "Deploy the module that serves with another sidecar or plan",
			Answer: shipping.Change{}, Body: SidecarRequest{}}},
	{Pattern: "PUT /v1/handlers/{job}", Roles: api.Deploy, Reach: api.ByJob, Handle: putModule,
		Operation: api.Operation{ID: "deploy", Summary: "Deploy a module; the host loads it after the answer",
			Answer: struct{}{}, Body: moduleType, Status: http.StatusAccepted}},
	{Pattern: "POST /v1/handlers/{job}/versions", Roles: api.Deploy, Reach: api.ByJob, Handle: changing(addVersion),
		Operation: api.Operation{ID: "addVersion", Summary: "Deploy a version, or begin a canary; the module must be the last part",
			Answer: shipping.Change{}, Body: api.FileForm{SidecarPart, SecretsPart, ModulePart},
			Parameters: "label canary successes failures patience_ms plan customer", Own: parameters}},
	{Pattern: "POST /v1/handlers/{job}/secrets", Roles: api.Deploy, Reach: api.ByJob, Handle: changing(changeSecrets),
		Operation: api.Operation{ID: "changeSecrets", Summary: "Replace or delete secrets of a plan's handler, without a new version",
			Answer: shipping.Change{}, Body: SecretsRequest{}}},
	{Pattern: "POST /v1/handlers/{job}/rollback", Roles: api.Deploy, Reach: api.ByJob, Handle: changing(rollback),
		Operation: api.Operation{ID: "rollback", Summary: "Serve an earlier version",
			Answer: shipping.Change{}, Body: RollbackRequest{}}},
	{Pattern: "POST /v1/handlers/{job}/canary/accept", Roles: api.Deploy, Reach: api.ByJob, Handle: changing(deciding(true)),
		Operation: api.Operation{ID: "acceptCanary", Summary: "Let the running canary take over",
			Answer: shipping.Change{}, Body: DecisionRequest{}}},
	{Pattern: "POST /v1/handlers/{job}/canary/reject", Roles: api.Deploy, Reach: api.ByJob, Handle: changing(deciding(false)),
		Operation: api.Operation{ID: "rejectCanary", Summary: "Roll the running canary back",
			Answer: shipping.Change{}, Body: DecisionRequest{}}},
	{Pattern: "DELETE /v1/handlers/{job}", Roles: api.Deploy, Reach: api.ByJob, Handle: changing(removeJob),
		Operation: api.Operation{ID: "removeHandler", Summary: "Remove a handler with its versions",
			Answer: shipping.Change{}, Parameters: "values use_file", Own: parameters}},
}

var parameters = map[string]api.Parameter{
	"label":       api.Query("string", "A name for the version, of at most 200 bytes"),
	"plan":        api.Query("string", "The plan within which the handler is deployed"),
	"canary":      api.Query("number", "The percentage of the messages that the version gets as a canary"),
	"successes":   api.Query("integer", "The canary takes over after so many successful messages: 100 by default, never with 0"),
	"failures":    api.Query("integer", "The canary is rolled back after so many failed messages: 3 by default, never with 0"),
	"patience_ms": api.Query("integer", "A run of the canary hangs after so many milliseconds; by default the serving version's runs decide"),
	"use_file":    api.Query("boolean", "Remove only the versions in the store, so that each host serves its file again"),
	"values":      api.Query("boolean", "Also delete the values that the handler has stored"),
}

// Host is an api.Request.Host that keeps versions of its handlers.
type Host interface{ Shipping() *shipping.Shipper }

// ErrNoShipping means that a host takes only plain modules: it runs an older release, or is another implementation.
var ErrNoShipping = errors.New("this host keeps no versions of handlers")

// shipperOf returns the host's Shipper, and limits the request to the caller's plans.
func shipperOf(r *api.Request) (*shipping.Shipper, error) {
	h, ok := r.Host.(Host)
	if !ok {
		return nil, api.WithStatus(http.StatusNotImplemented,
			fmt.Errorf("%w, and takes modules only with PUT /v1/handlers/JOB: %w", ErrNoShipping, drivers.ErrUnsupported))
	}
	r.Request = r.WithContext(shipping.Within(r.Context(), r.Caller.Scope))
	return h.Shipping(), nil
}

func outside(c api.Caller, job string) error {
	return c.Outside(fmt.Sprintf("the handler %.100q", job))
}

func listVersions(r *api.Request) (any, error) {
	c, job := r.Caller, r.PathValue("job")
	if !c.Names(job) && !c.OwnHandlers(r.Host)(job) { // the Shipper checks the caller's plans
		return nil, outside(c, job)
	}
	shipper, err := shipperOf(r)
	if err != nil {
		return nil, err
	}
	all, err := shipper.Versions(r.Context(), job)
	return visibleVersions(c, all), err
}

// visibleVersions takes out what the caller may not see of a job's versions.
func visibleVersions(c api.Caller, all shipping.Versions) shipping.Versions {
	// The ids and errors of runs need the role read, and a canary's failed message may come from any queue.
	if all.Canary != nil && all.Canary.Failed > 0 && (!c.Has(api.Read) || c.Limited()) {
		all.Canary = new(*all.Canary)
		all.Canary.Message = api.Redacted
		all.Canary.Error = api.Redacted
	}
	if !c.Limited() {
		return all
	}
	// The errors of the store name brokers and their addresses.
	if all.Incomplete != "" {
		all.Incomplete = api.HiddenReasons
	}
	all.Hosts = slices.Clone(all.Hosts)
	for i, h := range all.Hosts {
		if h.State == shipping.Loading && h.Why != "" {
			all.Hosts[i].Why = api.HiddenReasons
		}
	}
	return all
}

// changeBudget is how long the answer to a change of a handler may take: the module arrives, and the host compiles it.
const changeBudget = time.Hour

// beginChange returns the job whose handler a request changes. It refuses a limited caller that does not name the job, because a
// handler serves all queues. The Shipper checks the caller's plans.
func beginChange(r *api.Request) (job string, err error) {
	if job = r.PathValue("job"); !r.Caller.Names(job) {
		return "", outside(r.Caller, job)
	}
	// This fails only if the connection is closed or has no deadlines.
	_ = http.NewResponseController(r.Writer).SetWriteDeadline(time.Now().Add(changeBudget))
	return job, nil
}

// ForJob returns the handler of a route for which the caller needs the right to replace the handler of a job.
func ForJob(handle func(r *api.Request, shipper *shipping.Shipper, job string) (any, error)) func(*api.Request) (any, error) {
	return func(r *api.Request) (any, error) {
		job, err := beginChange(r)
		if err != nil {
			return nil, err
		}
		shipper, err := shipperOf(r)
		if err != nil {
			return nil, err
		}
		return handle(r, shipper, job)
	}
}

// downloading returns the handler of a route that answers with a file of a version. A caller may read what it may replace.
func downloading(read func(*shipping.Shipper, context.Context, string, string) ([]byte, error), kind api.Media) func(*api.Request) (any, error) {
	return ForJob(func(r *api.Request, shipper *shipping.Shipper, job string) (any, error) {
		content, err := read(shipper, r.Context(), job, r.PathValue("version"))
		return api.File{Type: kind, Content: content}, err
	})
}

// changer carries out a request that changes the handler of a job.
type changer func(r *api.Request, shipper *shipping.Shipper, job string) (shipping.Change, error)

// changing returns the handler of a route that changes a job's handler.
func changing(change changer) func(*api.Request) (any, error) {
	return ForJob(func(r *api.Request, shipper *shipping.Shipper, job string) (any, error) {
		done, err := change(r, shipper, job)
		if err != nil {
			return nil, withStatus(err)
		}
		r.Audit = []any{"version", done.Version, "digest", done.Digest}
		return done, nil
	})
}

// withStatus gives the error of a change its status, if that differs from the one of other routes.
func withStatus(err error) error {
	switch {
	case errors.Is(err, shipping.ErrLater):
		return api.WithStatus(http.StatusTooManyRequests, err)
	case errors.Is(err, shipping.ErrConflict), errors.Is(err, shipping.ErrRefused): // Feature.Errors has their status
	case errors.Is(err, drivers.ErrQuota):
		return api.WithStatus(http.StatusInsufficientStorage, err)
	case errors.Is(err, drivers.ErrClosed):
		return api.WithStatus(http.StatusServiceUnavailable, err)
	case errors.As(err, new(*fs.PathError)):
		return api.WithStatus(http.StatusInternalServerError, err)
	}
	return err
}
