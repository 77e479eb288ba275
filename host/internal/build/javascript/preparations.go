package javascript

import (
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// This file adds code to a script that tells the runtime which modules, time zones, locales and templates the script will
// probably use. The runtime prepares them at the end of the start, once for all messages. A wrong guess only costs time.

const sharedByRuntime = `guesthand[Symbol.for("guesthand.runtime")].shared`

// moduleLoader matches the beginning of the part of a bundle that holds one of Node's modules, and captures the name of the
// function that evaluates the module.
var moduleLoader = lazy.Regexp(`^guesthand:node/.*\nvar (require_\w+) = `)

// literal matches a string literal of JavaScript. Each match is a valid literal by itself, even if the match began inside a
// comment or a regular expression, so it is safe to copy into the added code.
var literal = lazy.Regexp(strings.NewReplacer("ESCAPE", "\\\\[nrt\\\\'\"`$/]", "´", "`").Replace(
	`"(?:[^"\\\r\n]|ESCAPE)*"|'(?:[^'\\\r\n]|ESCAPE)*'|´(?:[^´\\]|ESCAPE)*´`))

// textKinds describes the kinds of string literals that the runtime can prepare. The names are the keys of ownTexts in
// platforms/prepare.js.
var textKinds = []struct {
	name     string
	form     *lazy.Pattern
	maxBytes int
	onlyWith string // the kind counts only if the bundle contains this text
}{
	{"zones", lazy.Regexp(`^"(Africa|America|Asia|Atlantic|Australia|Europe|Indian|Pacific)/[\w/-]+"$`), 300, ""},
	{"locales", lazy.Regexp(`^"[a-z]{2}-[A-Z]{2}"$`), 50, ""},
	{"templates", lazy.Regexp(`\{[{%]`), 200 << 10, `ownTexts("templates")`},
}

// bytesPerMillisecond estimates how fast the runtime evaluates the top level of files.
const bytesPerMillisecond = 50_000

// warnOfOtherNames is added where the setting matters, because a misspelt name would only show as slow messages.
const warnOfOtherNames = `for (const name of guesthand.attribute("start.prepare")?.split("\0") ?? []) if (name && !%[1]q.split(", ").includes(name))
  guesthand.log.warn("prepare_packages names " + name + ", but the script uses only the getters of " + %[1]q);
`

// preparations returns the lines to append to a bundle. isTested says for which packages it is safe to load late files early.
func preparations(code string, isTested func(name string) bool) string {
	var lines strings.Builder
	var texts, own, packages []string
	for _, part := range strings.Split(code, "\n\n// ") { // esbuild begins each file with a comment that names it
		file, _, _ := strings.Cut(part, "\n")
		if !strings.Contains(file, "guesthand:") && !strings.Contains(file, "node_modules/") {
			texts, own = append(texts, literal.FindAllString(part, -1)...), append(own, part)
		} else if !strings.Contains(file, "guesthand:") {
			packages = append(packages, part)
			// Without this, a module that a function requires would load in each message.
		} else if m := moduleLoader.FindStringSubmatch(part); m != nil {
			fmt.Fprintf(&lines, "%s.prepare(() => %s(), 0);\n", sharedByRuntime, m[1])
		}
	}
	var owners []string
	for _, file := range lateFiles(own, packages) {
		owners = append(owners, file.owner)
		// A file may copy a setting that only a message makes. So the author decides for all other packages.
		if !isTested(file.owner) {
			fmt.Fprintf(&lines, `if (guesthand.attribute("start.prepare")?.split("\0").includes(%q)) `, file.owner)
		}
		name := strings.TrimPrefix(file.loader, "require_")
		if file.reads != "" { // the runtime reports the error as a preparation that is left out
			fmt.Fprintf(&lines, "%s.prepare(() => { throw new Error(%q) }, 0);\n", sharedByRuntime, name+" uses "+file.reads)
			continue
		}
		fmt.Fprintf(&lines, "%s.prepareImport(() => %s(), %q, %d);\n", sharedByRuntime, file.loader, name, file.bytes/bytesPerMillisecond)
	}
	if slices.ContainsFunc(owners, func(name string) bool { return !isTested(name) }) {
		fmt.Fprintf(&lines, warnOfOtherNames, strings.Join(slices.Compact(owners), ", "))
	}
	texts = slices.DeleteFunc(texts, func(text string) bool { return text[0] == '`' && hasSubstitution.MatchString(text) })
	for _, kind := range textKinds {
		found := matching(texts, kind.form, kind.maxBytes)
		if found != nil && strings.Contains(code, kind.onlyWith) {
			fmt.Fprintf(&lines, "%s.ownTexts.%s = [%s];\n", sharedByRuntime, kind.name, strings.Join(found, ", "))
		}
	}
	return lines.String()
}

var hasSubstitution = lazy.Regexp(`[^\\](\\\\)*\$\{`)

// matching returns the texts that match form, in their order and without duplicates, as far as they fit into room bytes
// together.
func matching(texts []string, form *lazy.Pattern, room int) (found []string) {
	for _, text := range texts {
		if len(text) <= room && form.MatchString(text) && !slices.Contains(found, text) {
			found = append(found, text)
			room -= len(text)
		}
	}
	return found
}
