// Package pending is the feature that notes changes of the configuration and its secrets which are not in force yet.
//
// It reads the files whenever someone asks, and compares the values. So it does not matter how a file was replaced, and a note ends
// when a change is taken back.
package pending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Feature describes the notes. Its Part.Value is a *Watch.
var Feature = feature.Feature{Open: open}

const (
	// shownKeys is the most keys that a note names.
	shownKeys = 10
	// Dashboards make each host report every few seconds. So a comparison is reused for restFactor times as long as it took, which
	// bounds the cost of a large configuration.
	restFactor = 20
	maxRest    = 2 * time.Second
)

// Watch compares a host with its files.
type Watch struct {
	site *feature.Site

	mu    sync.Mutex
	load  func() (*config.Config, error)
	last  []problems.Problem
	of    *config.Config // the configuration that was in force for last
	until time.Time      // when last is too old
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	w := &Watch{site: s}
	return feature.Part{Value: w, Notes: w.notes}, nil
}

// Compare starts the notes. load reads the configuration as a reload does. Without this call there are no notes, because a program
// that embeds the host may have changed the configuration that it has read.
func (w *Watch) Compare(load func() (*config.Config, error)) {
	if info, err := os.Stat(w.site.Config().File); err == nil && !info.Mode().IsRegular() {
		return // a pipe can be read only once
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.load = load
}

func (w *Watch) notes() []problems.Problem {
	w.mu.Lock()
	defer w.mu.Unlock()
	if running, begun := w.site.Config(), time.Now(); w.load != nil && (running != w.of || !begun.Before(w.until)) {
		w.last, w.of = w.compare(running), running
		w.until = time.Now().Add(min(restFactor*time.Since(begun), maxRest))
	}
	return slices.Clone(w.last)
}

func (w *Watch) compare(running *config.Config) (all []problems.Problem) {
	note := func(text string, keys []string) {
		if len(keys) > shownKeys {
			keys = append(keys[:shownKeys], fmt.Sprintf("and %d more", len(keys)-shownKeys))
		}
		if len(keys) > 0 {
			p := problems.New(problems.Pending, "", "", fmt.Sprintf(text, strings.Join(keys, ", ")), time.Time{})
			p.Workers = []string{w.site.Name}
			all = append(all, p)
		}
	}
	read, err := w.load()
	if err != nil {
		note("the configuration cannot be read now (%s), so a reload or a restart would fail; for the reason, run guesthand check", places(err))
		return all
	}
	reload, restart := config.Pending(running, read)
	note("a change of %s is not in force yet; run guesthand reload", append(reload, w.sidecars(running)...))
	note("a change of %s is not in force yet; restart the host", restart)
	return all
}

// sidecars names the trusted sidecars whose secrets have changed.
func (w *Watch) sidecars(running *config.Config) (changed []string) {
	if !running.TrustSidecars {
		return nil
	}
	for job, h := range w.site.Host.Worker().Plugins.Handlers() {
		if config.SidecarSecretsChanged(&h) {
			changed = append(changed, "a secret of the sidecar "+job+".toml")
		}
	}
	slices.Sort(changed)
	return changed
}

// places says where a configuration is wrong. It leaves out the reasons, because that of a syntax error can quote a secret.
func places(err error) (all []string) {
	mistakes, ok := errors.AsType[*config.Error](err)
	if !ok {
		return []string{"its file or " + config.DotEnv}
	}
	for _, i := range mistakes.Issues {
		all = append(all, cmp.Or(i.Key, fmt.Sprint("line ", i.Line)))
	}
	return slices.Compact(all)
}
