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

// lateFile is a file of a package that a getter loads.
type lateFile struct {
	loader string
	bytes  int // with the files that it loads
}

// lateFiles follows the properties that the author's parts of a bundle name through the getters of the packages' parts.
func lateFiles(own, packages []string) (found []lateFile) {
	bodies, sources := map[string]string{}, map[string]string{}
	for _, part := range packages {
		for _, wrapper := range []string{" = __commonJS(", " = __esm("} {
			if before, _, ok := strings.Cut(part, wrapper); ok {
				sources[before[strings.LastIndex(before, " ")+1:]] = part
			}
		}
		for _, m := range getter.FindAllStringSubmatch(part, -1) {
			bodies[m[1]] += m[2]
		}
	}
	named := mentioned(strings.Join(own, ""), property, bodies)
	var reached strings.Builder
	for _, name := range named {
		reached.WriteString(bodies[name])
	}
	for _, loader := range captured(reached.String(), loaderCall) {
		file, canStop := lateFile{loader: loader}, true
		for _, needed := range mentioned(loader+"()", loaderCall, sources) {
			file.bytes += len(sources[needed])
			// An ES module that has thrown never loads again.
			canStop = canStop && (sources[needed] == "" || !strings.HasPrefix(needed, "init_"))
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
