package peers

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// This file finds the jobs of which hosts keep serving different versions.

// spreadTime is how long after a job's last change on any host the hosts may still differ.
const spreadTime = 10 * time.Second

// The most jobs that get a problem of their own, the most versions that it names, and the most hosts of each version.
const (
	maxSplits      = 20
	maxNamedSplits = 4
	maxNamedHosts  = 3
)

// Changing returns the value of Report.Changing for a host's handlers.
func Changing(handlers []plugindir.Status) []string {
	jobs := []string{}
	for _, s := range handlers {
		// A version that has failed to load may be tried again forever.
		if (s.Pending && s.Error == "") || time.Since(s.Loaded) < spreadTime {
			jobs = append(jobs, s.Job)
		}
	}
	return jobs
}

// split has the hosts that serve each version of one job, by digest.
type split map[string][]*Report

// splitsOf returns the jobs of which hosts that share a queue keep serving different versions.
func splitsOf(ctx context.Context, others ask.Peers, all []Report) map[string]split {
	splits := findSplits(others.Config(), all)
	if len(splits) > 0 && slices.ContainsFunc(all, func(r Report) bool { return r.isOlder() }) {
		addChangesOfOlder(ctx, others, all)
		splits = findSplits(others.Config(), all)
	}
	return splits
}

// splitProblems lists splitsOf as problems.
func splitProblems(ctx context.Context, others ask.Peers, all []Report) (list []problems.Problem) {
	splits := splitsOf(ctx, others, all)
	for i, job := range slices.Sorted(maps.Keys(splits)) {
		if i == maxSplits {
			p := problems.New(problems.Split, "", "", "hosts serve different versions of more jobs", time.Time{})
			p.Text += fmt.Sprintf(": %d are not listed", len(splits)-i)
			return append(list, p)
		}
		p := problems.New(problems.Split, "", job, "hosts serve different versions", time.Time{}) // the same problem, whatever the versions are
		p.Text += ": " + splits[job].String() + ". Deploy one version to all of them"
		list = append(list, p)
	}
	return list
}

// findSplits returns the splits by job. It leaves out silent hosts, and jobs that are changing.
func findSplits(c *config.Config, all []Report) map[string]split {
	hostsOf := map[string][]*Report{} // by queue
	changing := map[string]bool{}
	digests := map[string]string{}
	differs := map[string]bool{}
	for i, r := range all {
		if r.Silent {
			continue
		}
		for _, q := range r.Queues {
			hostsOf[q.Queue] = append(hostsOf[q.Queue], &all[i])
		}
		for _, job := range r.Changing {
			changing[job] = true
		}
		for job, digest := range r.Handlers {
			if other, seen := digests[job]; seen && other != digest {
				differs[job] = true
			}
			digests[job] = digest
		}
	}
	splits := map[string]split{}
	for job := range differs {
		if s := splitOf(c, job, hostsOf); len(s) > 0 && !changing[job] {
			splits[job] = s
		}
	}
	return splits
}

// splitOf returns the hosts of the queues in which a message of the job can meet different versions.
func splitOf(c *config.Config, job string, hostsOf map[string][]*Report) split {
	all := split{}
	for name, hosts := range hostsOf {
		q := c.Queues[name] // a queue that only other hosts have may run any job
		if jobs := q.Handlers(); jobs != nil && !slices.Contains(jobs, job) {
			continue
		}
		inQueue := split{}
		for _, r := range hosts {
			inQueue.add(job, r)
		}
		if len(inQueue) > 1 {
			for _, r := range hosts {
				all.add(job, r)
			}
		}
	}
	return all
}

func (s split) add(job string, r *Report) {
	digest := r.Handlers[job]
	if digest != "" && !slices.Contains(s[digest], r) {
		s[digest] = append(s[digest], r)
	}
}

// String names the versions and their hosts.
func (s split) String() string {
	var versions []string
	for _, digest := range slices.Sorted(maps.Keys(s)) {
		var names []string
		for _, r := range s[digest] {
			names = append(names, r.Worker)
		}
		slices.Sort(names)
		versions = append(versions, fmt.Sprintf("%.12s on %s", digest, joinSome(names, maxNamedHosts, ", ")))
	}
	return joinSome(versions, maxNamedSplits, "; ")
}

// joinSome joins at most limit texts, and counts the others.
func joinSome(texts []string, limit int, separator string) string {
	if len(texts) <= limit {
		return strings.Join(texts, separator)
	}
	return fmt.Sprintf("%s%sand %d more", strings.Join(texts[:limit], separator), separator, len(texts)-limit)
}

// isOlder reports whether a host has answered, and is too old to say which jobs are changing.
func (r *Report) isOlder() bool { return !r.Silent && r.Changing == nil }

// addChangesOfOlder sets Changing of older hosts from their ledgers, which note when each version began to serve. If a ledger
// cannot be read, no job of its host counts as changing, so an error hides no problem.
func addChangesOfOlder(ctx context.Context, others ask.Peers, all []Report) {
	answers, _ := others.Ask(ctx, ask.Question{History: &ledger.HistoryFilter{Step: ledger.Minute, Since: time.Now()}})
	for _, a := range answers {
		i := slices.IndexFunc(all, func(r Report) bool { return r.Worker == a.Name && r.isOlder() })
		var histories []History
		if i < 0 || json.Unmarshal(a.Value, &histories) != nil || len(histories) == 0 {
			continue
		}
		for _, v := range histories[0].Versions {
			if all[i].Now.Sub(v.Loaded) < spreadTime {
				all[i].Changing = append(all[i].Changing, v.Job)
			}
		}
	}
}
