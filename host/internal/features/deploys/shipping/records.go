package shipping

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// records finds the record of a job: in the store's catalog, or else in this host's history.
type records struct {
	config    func() *config.Config
	plugins   *plugindir.Directory
	store     *store
	history   *history
	contents  *contents
	customers Customers
}

// of returns the record that describes a job, and whether that is the one in the store.
func (rs *records) of(job string) (r record.Record, deployed bool) {
	if rs.store != nil {
		if r, ok := rs.store.catalog.Get(job); ok && !r.UsesFile {
			return r, true
		}
	}
	r = rs.history.get(job)
	if !rs.hasHandler(job) { // its file is gone or broken
		r.Serving = 0
	}
	return r, false
}

// hasHandler reports whether a version of the job serves here, or is being loaded.
func (rs *records) hasHandler(job string) bool {
	p, state := rs.plugins.Acquire(job)
	if p != nil {
		p.Release()
	}
	return state == plugindir.Ready || state == plugindir.Loading
}

// admitKnown refuses a job that this host knows to be outside a scope. A command for it must not get in the way of the owner's
// commands, or show in the job's status. carryOut checks again, with the newest record.
func (rs *records) admitKnown(job string, scope ownership.Scope, admit admission) error {
	if !scope.Limited() {
		return nil
	}
	r, _ := rs.of(job)
	return admit(scope, r)
}

// earlier implements plugindir.Options.Fetch.
func (rs *records) earlier(ctx context.Context, job, digest string) ([]byte, error) {
	versions := rs.history.get(job).Versions
	// Under a pin, only modules count that this host has accepted. Otherwise a host without the pin could choose this host's code.
	if rs.store != nil && rs.config().Handlers[job].SHA256 == "" {
		deployed, _ := rs.store.catalog.Get(job) // it also has versions after the job has returned to its file
		versions = append(versions, deployed.Versions...)
	}
	for _, v := range versions {
		if v.Digest == digest {
			return rs.contents.module(ctx, v)
		}
	}
	return nil, plugindir.ErrNoVersion
}
