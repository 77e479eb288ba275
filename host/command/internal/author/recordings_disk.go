package author

import (
	"context"
	"fmt"
	"iter"
	"path/filepath"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// onDisk implements recordings for the data directory of one host, which need not run.
type onDisk struct{ c *config.Config }

func (d onDisk) config() *config.Config { return d.c }
func (d onDisk) count(job string) int   { return records.Count(records.Dir(d.c), job) }

// unreadable gives the error of a file the exit status of a wrong call.
func unreadable(err error) error {
	if err == nil {
		return nil
	}
	return cli.Fail(cli.ExitUsage, "", err)
}

func (d onDisk) runs(_ context.Context, job string) iter.Seq2[*records.Run, error] {
	return func(yield func(*records.Run, error) bool) {
		for run, err := range records.Read(records.Dir(d.c), job) {
			if !yield(run, unreadable(err)) {
				return
			}
		}
	}
}

func (d onDisk) summaries(ctx context.Context, job string) iter.Seq2[records.Summary, error] {
	return func(yield func(records.Summary, error) bool) {
		for run, err := range d.runs(ctx, job) {
			var s records.Summary
			if err == nil {
				s = records.SummaryOf(run)
			}
			if !yield(s, err) {
				return
			}
		}
	}
}

func (d onDisk) find(_ context.Context, job, id string) (*records.Run, error) {
	run, err := records.Find(records.Dir(d.c), job, id)
	return run, unreadable(err)
}

func (d onDisk) serving(ctx context.Context, job string, withModule bool) (h config.Handler, module []byte, err error) {
	own := filepath.Join(d.c.Plugins, job+".wasm")
	module, sidecar, err := deployedVersion(ctx, d.c, job)
	if err == nil && module == nil {
		sidecar, err = sidecarOf(d.c, own)
	}
	if err == nil && module == nil && withModule {
		module, err = bounded.Module.Read(own)
		err = unreadable(err)
	}
	if err == nil {
		h, err = handlerWith(d.c, invokeFlags{job: job}, own, sidecar)
	}
	return h, module, err
}

// deployedVersion returns the version of a job that the host has from the store. The module is nil if there is none.
func deployedVersion(ctx context.Context, c *config.Config, job string) (module []byte, sidecar *config.Sidecar, err error) {
	all, err := shipping.Deployed(ctx, c)
	if err != nil || all[job] == nil || all[job].Read == nil {
		return nil, nil, err
	}
	if all[job].Resolve != nil {
		return nil, nil, fmt.Errorf("%s is a handler of a plan, and the runs of such handlers are not recorded", job)
	}
	module, text, err := all[job].Read(ctx)
	if err != nil {
		return nil, nil, err
	}
	sidecar, err = config.ParseSidecar(job+".toml", text, false)
	return module, sidecar, err
}
