package samples

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"
)

// Shared lists the random numbers that a warm image may keep. That only excuses a warm run from drawing them again. If one of
// them shows in a call or a result, the runs still differ.
type Shared struct {
	ByPackages []string // the key shares of the module's package.toml files
	ByOperator []string // random_at_start, of which only the lines count, because a package also draws for each message
}

func (s Shared) has(stack []profile.Frame) bool {
	if slices.ContainsFunc(siteOf(stack), func(f draws.Frame) bool { return slices.Contains(s.ByOperator, f.Place) }) {
		return true
	}
	for _, f := range stack {
		if f.Own {
			return false
		}
		name := shareName(f)
		if slices.ContainsFunc(s.ByPackages, func(start string) bool { return start != "" && strings.HasPrefix(name, start) }) {
			return true
		}
		if isTopLevel(f) { // a package does not answer for what it imports
			return false
		}
	}
	return false
}

// drawn is how many bytes a run has drawn with the same calls in progress.
type drawn struct {
	site draws.Site
	size int
}

// maxSites bounds Trace.sites.
const maxSites = 256

// Drew notes who has drawn some of the bytes that t.Drawn counts.
func (t *Trace) Drew(size int, stack []profile.Frame) {
	if t.Shared.has(stack) {
		t.excused += size
		return
	}
	if t.sites == nil {
		t.sites = map[string]drawn{}
	}
	site := siteOf(stack)
	key := fmt.Sprint([]draws.Frame(site))
	if old, known := t.sites[key]; known || len(t.sites) < maxSites {
		t.sites[key] = drawn{site, old.size + size}
	}
}

// plainSeed is how many bytes Math.random takes in each run that uses it. Drivers use it only when they connect.
const plainSeed = 8

// keptDraws describes the random numbers that only the cold run has drawn, or returns "". setting would allow just those. It
// is "" if no list of lines tells them from the numbers that each message draws.
func keptDraws(cold, warm *Trace) (text, setting string) {
	const maxShown = 3
	missing := (cold.Drawn - cold.excused) - (warm.Drawn - warm.excused)
	if missing <= plainSeed {
		return "", ""
	}
	text = fmt.Sprintf("draws %d random bytes instead of %d, so messages would share the rest", warm.Drawn, cold.Drawn)
	lack := func(key string) int { return cold.sites[key].size - warm.sites[key].size }
	keys := slices.SortedFunc(maps.Keys(cold.sites), func(a, b string) int { return cmp.Or(lack(b)-lack(a), cmp.Compare(a, b)) })
	var names, lines []string
	for _, key := range keys {
		if site := cold.sites[key].site; len(site) > 0 && lack(key) > 0 && missing > plainSeed && len(names) < maxShown {
			missing -= lack(key)
			names = append(names, upToOwn(site).String())
			lines = append(lines, warm.firstUnused(site))
		}
	}
	if names == nil {
		return text, ""
	}
	text += ", drawn by " + strings.Join(names, " and ")
	if slices.Contains(lines, "") {
		return text, ""
	}
	lines = slices.Compact(slices.Concat(lines, cold.Shared.ByOperator))
	for i, line := range lines {
		lines[i] = strconv.Quote(line)
	}
	return text, "random_at_start = [" + strings.Join(lines, ", ") + "]"
}

// firstUnused returns the innermost line of a site through which the run has drawn nothing, or "".
func (t *Trace) firstUnused(site draws.Site) string {
	for _, f := range site {
		used := false
		for _, d := range t.sites {
			used = used || slices.Contains(d.site, f)
		}
		if !used {
			return f.Place
		}
	}
	return ""
}
