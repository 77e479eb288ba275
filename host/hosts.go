package host

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/metrics"
	"github.com/guesthand/guesthand/host/plugindir"
	"github.com/guesthand/guesthand/host/worker"
)

// HostStatus is one line of `guesthand hosts`.
type HostStatus struct {
	Worker   string            `json:"worker"` // its name
	Version  string            `json:"version"`
	Address  string            `json:"address"` // of its API; "" if it has only the socket
	Started  time.Time         `json:"started"`
	Running  int               `json:"running"` // runs in progress
	Unready  []string          `json:"unready"` // why it should get no work, apart from brokers
	Queues   []HostQueue       `json:"queues"`
	Handlers map[string]string `json:"handlers"` // the digests of the modules that serve, by job
	// Silent: the host did not answer. The other fields are a few seconds old.
	Silent bool `json:"silent"`
	// Differs says what is different on most other hosts: settings, modules, the clock.
	Differs []string `json:"differs"`
}

// HostQueue is what a host has run of a queue since its start.
type HostQueue struct {
	Queue   string           `json:"queue"`
	Running int              `json:"running"`
	Jobs    []metrics.Totals `json:"jobs"`
}

// hostReport is what hosts tell each other about themselves.
type hostReport struct {
	HostStatus
	Now      time.Time         `json:"now"`
	Sections map[string]string `json:"sections"` // hashes of the settings
	// Only fullReport sets these.
	Problems []Problem                 `json:"problems,omitempty"`
	Batches  []Batch                   `json:"batches,omitempty"`
	Failures map[string]worker.Failure `json:"failures,omitempty"` // the latest one of each job

	behind, ahead time.Duration // how far its clock is wrong at least
}

func (h *Host) report() hostReport {
	return hostReport{HostStatus: h.status(), Now: time.Now(), Sections: h.Config().Sections(h.plugins.Handlers())}
}

func (h *Host) status() HostStatus {
	c := h.Config()
	r := HostStatus{Worker: h.name, Version: h.version, Address: c.Admin.Listen, Started: h.started.UTC(),
		Unready: append([]string{}, h.unready(nil)...), Handlers: map[string]string{}, Queues: []HostQueue{}}
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		m := h.worker.QueueMetrics(name)
		r.Queues = append(r.Queues, HostQueue{Queue: name, Running: m.Running(), Jobs: m.Totals()})
		r.Running += m.Running()
	}
	for _, s := range h.plugins.Status() {
		if s.State == plugindir.Ready {
			r.Handlers[s.Job] = s.Digest
		}
	}
	return r
}

// Hosts implements Service.
func (h *Host) Hosts(ctx context.Context) (Gathered[HostStatus], error) {
	return h.hosts(ctx, h.report())
}

// Hosts implements Service.
func (o *Operations) Hosts(ctx context.Context) (Gathered[HostStatus], error) { return o.hosts(ctx) }

// hosts asks the other hosts. own has the report of this one, if it is one.
func (o *Operations) hosts(ctx context.Context, own ...hostReport) (list Gathered[HostStatus], err error) {
	all, err := o.reports(ctx, question{Report: true}, own...)
	list.Silent = all.Silent
	for _, r := range all.Items {
		list.Items = append(list.Items, r.HostStatus)
		if r.Silent {
			list.Silent = append(list.Silent, r.Worker)
		}
	}
	return list, err
}

// reports asks the other hosts for their reports, and compares them. Silent has only the brokers whose hosts could not
// be asked.
func (o *Operations) reports(ctx context.Context, q question, own ...hostReport) (all Gathered[hostReport], err error) {
	answers, errs := o.ask(ctx, q)
	for _, err := range errs {
		if !errors.Is(err, drivers.ErrUnsupported) {
			all.Silent = append(all.Silent, err.Error())
		}
	}
	all.Items = own
	for _, a := range answers {
		r, err := reportOf(a)
		if err != nil {
			return all, fmt.Errorf("the answer of host %s: %w", a.Name, err)
		}
		all.Items = append(all.Items, r)
	}
	compareHosts(all.Items)
	slices.SortFunc(all.Items, func(a, b hostReport) int {
		return cmp.Or(cmp.Compare(a.Worker, b.Worker), a.Started.Compare(b.Started))
	})
	return all, nil
}

func reportOf(a fleet.Answer) (r hostReport, err error) {
	if a.Value == nil {
		err = json.Unmarshal(a.Entry, &r)
		r.Worker, r.Silent, r.Sections = a.Name, true, nil
		return r, err
	}
	if err := json.Unmarshal(a.Value, &r); err != nil {
		return r, err
	}
	r.behind, r.ahead = a.Asked.Sub(r.Now), r.Now.Sub(a.Received)
	return r, nil
}

// clockTolerance is how far clocks may be apart until that is pointed out.
const clockTolerance = time.Second

// compareHosts sets what is different on most other hosts.
func compareHosts(all []hostReport) {
	traits := make([]map[string]string, len(all))
	votes := map[string]map[string]int{}
	for i, r := range all {
		traits[i] = r.traits()
		for name, value := range traits[i] {
			if votes[name] == nil {
				votes[name] = map[string]int{}
			}
			votes[name][value]++
		}
	}
	for i := range all {
		r := &all[i]
		r.Differs = []string{}
		for _, name := range slices.Sorted(maps.Keys(traits[i])) {
			usual := usualValue(votes[name], traits[0][name])
			if own := traits[i][name]; own != usual {
				r.Differs = append(r.Differs, difference(name, own, usual))
			}
		}
		switch {
		case r.behind > clockTolerance:
			r.Differs = append(r.Differs, fmt.Sprintf("its clock is at least %s behind", r.behind.Round(clockTolerance/10)))
		case r.ahead > clockTolerance:
			r.Differs = append(r.Differs, fmt.Sprintf("its clock is at least %s ahead", r.ahead.Round(clockTolerance/10)))
		}
	}
}

// traits returns what is normally the same on all hosts that have it.
func (r *hostReport) traits() map[string]string {
	t := map[string]string{"version": r.Version}
	for section, hash := range r.Sections {
		t["["+section+"]"] = hash
	}
	for job, digest := range r.Handlers {
		t["module "+job] = digest[:min(12, len(digest))]
	}
	return t
}

// usualValue returns the value that most hosts have. Of several, it prefers own.
func usualValue(votes map[string]int, own string) (usual string) {
	for _, value := range slices.Sorted(maps.Keys(votes)) {
		if n := votes[value]; n > votes[usual] || n == votes[usual] && value == own {
			usual = value
		}
	}
	return usual
}

// difference describes a trait for people.
func difference(name, own, usual string) string {
	if strings.HasPrefix(name, "[") {
		return name + " has other settings"
	}
	return fmt.Sprintf("%s is %s instead of %s", name, own, usual)
}
