package javascript

import (
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// A large SDK loads each of its APIs in a getter, at the first use. This file finds the ones that the author's code reaches.

var (
	// getter captures the name and the body of a getter, as esbuild prints it.
	getter   = lazy.Regexp(`  get (\w+)\(\) \{\n((?:.*\n){1,4}?) +\}`)
	property = lazy.Regexp(`\.(\w+)`)
	// loaderCall captures a function that evaluates a file of the bundle.
	loaderCall = lazy.Regexp(`((?:require|init)_\w+)\(\)`)
)

// varying are the texts with which a file may read what differs between messages. To stop such a file while it loads would leave
// a part of its effects.
var varying = []string{"process.env", "Math.random", "randomUUID", "randomBytes", "getRandomValues", "Date.now", "new Date()", "performance.now"}

// lateFile is a file of a package that a getter loads.
type lateFile struct {
	owner  string // the package with the getter
	loader string
	bytes  int    // with the files that only it loads
	reads  string // one of varying, or ""
}

// lateFiles follows the properties that the author's parts of a bundle name through the getters of each package. The first line
// of a part has its path.
func lateFiles(own, packages []string) (found []lateFile) {
	getters, sources := map[string]map[string]string{}, map[string]string{} // getters has their bodies by package and name
	for _, part := range packages {
		file, _, _ := strings.Cut(part, "\n")
		owner := packageName(file[strings.LastIndex(file, "node_modules/")+len("node_modules/"):])
		for _, m := range getter.FindAllStringSubmatch(part, -1) {
			if getters[owner] == nil {
				getters[owner] = map[string]string{}
			}
			getters[owner][m[1]] += m[2]
		}
		for _, wrapper := range []string{" = __commonJS(", " = __esm("} {
			if before, _, ok := strings.Cut(part, wrapper); ok {
				sources[before[strings.LastIndex(before, " ")+1:]] = part
			}
		}
	}
	var late []lateFile
	named := captured(strings.Join(own, ""), property)
	for _, owner := range slices.Sorted(maps.Keys(getters)) {
		bodies := getters[owner]
		var reached strings.Builder
		for name := range reachable(named, func(name string) []string { return captured(bodies[name], property) }) {
			reached.WriteString(bodies[name])
		}
		for _, loader := range captured(reached.String(), loaderCall) {
			late = append(late, lateFile{owner: owner, loader: loader})
		}
	}
	if late == nil {
		return nil
	}
	withoutGetters := map[string]string{}
	for loader, source := range sources {
		withoutGetters[loader] = getter.ReplaceAllString(source, "")
	}
	eager := mentioned(strings.Join(own, ""), loaderCall, withoutGetters)
	for _, file := range late {
		canStop := true
		for _, needed := range mentioned(file.loader+"()", loaderCall, withoutGetters) {
			source := sources[needed]
			if _, loaded := slices.BinarySearch(eager, needed); loaded || source == "" {
				continue
			}
			file.bytes += len(source)
			canStop = canStop && !strings.HasPrefix(needed, "init_") // an ES module that has thrown never loads again
			if at := slices.IndexFunc(varying, func(text string) bool { return strings.Contains(source, text) }); at >= 0 {
				file.reads = varying[at]
			}
		}
		if canStop && file.bytes > 0 {
			found = append(found, file)
		}
	}
	return found
}

// mentioned returns the names that start mentions, directly or through the texts of other names, in sorted order.
func mentioned(start string, name *lazy.Pattern, texts map[string]string) []string {
	return slices.Sorted(maps.Keys(reachable(captured(start, name), func(key string) []string { return captured(texts[key], name) })))
}

// captured returns the first group of each match, sorted and without duplicates.
func captured(text string, form *lazy.Pattern) (groups []string) {
	for _, m := range form.FindAllStringSubmatch(text, -1) {
		groups = append(groups, m[1])
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}
