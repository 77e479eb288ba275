package peers

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// clockTolerance is how far the clocks of two hosts may differ before the difference is reported.
const clockTolerance = time.Second

// compareHosts sets Differs in each report to the ways in which that host differs from most other hosts.
func compareHosts(all []Report) {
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

// traits returns the properties that are normally the same on all hosts: the version, the settings and the modules.
func (r *Report) traits() map[string]string {
	t := map[string]string{"version": r.Version}
	for section, hash := range r.Sections {
		t["["+section+"]"] = hash
	}
	for job, digest := range r.Handlers {
		t["module "+job] = digest[:min(12, len(digest))]
	}
	return t
}

// usualValue returns the value that most hosts have. In a tie, it prefers the value own.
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
