package python

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// dryRun starts a variant of a linked module that examines its own start. Its counterpart in the guest is the package
// abi/guest/python/lib/_survey.
type dryRun struct {
	engine  *engine.Engine
	module  build.Module
	script  string               // the script's name as a module
	sources []guest.PythonModule // the author's modules, whose source the guest needs to continue after an error
}

// dryRunMode selects what the guest finds out.
type dryRunMode string

const (
	findEverything dryRunMode = "everything" // continue after errors, and list jobs, obstacles and settings
	findFolders    dryRunMode = "folders"    // list only the folders that Django's settings name
	findFailure    dryRunMode = "failure"    // stop at the first exception, and describe only that exception
)

// dryRunResult holds the guest's findings.
type dryRunResult struct {
	Jobs      []report.Job
	Obstacles []struct {
		report.Obstacle
		Exception *exception // takes the place of the remedy if the obstacle is an exception
	}
	Lacking            [][2]string // the installed packages that the author's code would go on without, each with its importer
	Failure            exception   // in the mode findFailure, the exception that has ended the start
	Draws              [][]string  // for each draw of random numbers, the entries of random_at_start that would allow the draw
	Required, Optional []string    // the environment variables that the start reads and the handler lacks
	Broker, Backend    string      // the schemes of Celery's broker_url and result_backend
	Queues             []string    // the queues that Celery's worker would read, and the queues that the code names when it sends tasks
	Databases          []string    // the host names of the PostgreSQL databases in Django's settings
	Servers            []string    // the other servers in Django's settings, as HOST:PORT
	HTTP               bool        // whether a task makes HTTP requests
	Written            []string    // the folders in which Django stores files
	Folders            []string    // the folders of Django's templates and translations

	start *engine.StartInfo
}

// run starts the module with the handler's settings in cfg. A start reaches no server.
func (d dryRun) run(ctx context.Context, cfg engine.Config, mode dryRunMode) (*dryRunResult, error) {
	withTasks := map[string]string{}
	for _, m := range d.sources {
		if bytes.Contains(m.Source, []byte("task")) && taskDefinition.Match(m.Source) {
			withTasks[m.File] = m.Name
		}
	}
	request, err := json.Marshal(map[string]any{"script": d.script, "with_tasks": withTasks, "find": mode})
	if err != nil {
		return nil, err
	}
	variant := d.module
	variant.Wasm = wasmsection.Append(slices.Clip(variant.Wasm), "python.survey", request)
	for _, m := range d.sources {
		variant.Wasm = wasmsection.Append(variant.Wasm, "source."+m.File, m.Source)
	}
	found := &dryRunResult{}
	found.start, err = build.Probe(ctx, d.engine, variant, cfg, found)
	return found, err
}

// addTo adds the jobs, the obstacles and a configuration to a report. dir is the folder from which the script imports.
func (f *dryRunResult) addTo(r *report.Report, dir string, cfg engine.Config) {
	for _, job := range f.Jobs {
		r.AddJob(job)
	}
	for _, o := range f.Obstacles {
		o.What = fmt.Sprintf("%.500s", withoutSecrets(o.What, cfg))
		if o.Exception != nil {
			o.Remedy = o.Exception.withoutSecrets(cfg).remedy(dir)
		}
		r.AddObstacle(o.Obstacle)
	}
	for _, l := range f.Lacking {
		r.AddLacking(l[0], l[1])
	}
	f.reportDraws(r, cfg)
	f.suggest(r, cfg)
}

func withoutSecrets(text string, cfg engine.Config) string {
	for name, value := range cfg.Secrets {
		if value != "" {
			text = strings.ReplaceAll(text, value, "[secret."+name+"]")
		}
	}
	return text
}

// reportDraws adds an obstacle for each place that draws random numbers at the start without being allowed to.
func (f *dryRunResult) reportDraws(r *report.Report, cfg engine.Config) {
	for _, names := range f.Draws {
		if !slices.ContainsFunc(names, func(name string) bool { return slices.Contains(cfg.RandomAtStart, name) }) {
			r.AddObstacle(report.Obstacle{Where: names[0],
				What:   "it draws random numbers at the start, so each message would start the application again",
				Remedy: fmt.Sprintf(`if all messages may share them, add %q to random_at_start; otherwise set instances = "reuse"`, names[0])})
		}
	}
}
