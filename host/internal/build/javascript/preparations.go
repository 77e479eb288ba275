package javascript

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file tells the end of the start what a script will probably use. A wrong guess only costs time.

const sharedByRuntime = `guesthand[Symbol.for("guesthand.runtime")].shared`

// moduleLoader matches the function that evaluates one of Node's modules, at the start of its part of a script.
var moduleLoader = regexp.MustCompile(`^guesthand:node/.*\nvar (require_\w+) = `)

// literal matches only texts that are valid by themselves, even if it begins inside a comment or a pattern.
var literal = regexp.MustCompile(strings.NewReplacer("ESCAPE", "\\\\[nrt\\\\'\"`$/]", "´", "`").Replace(
	`"(?:[^"\\\r\n]|ESCAPE)*"|'(?:[^'\\\r\n]|ESCAPE)*'|´(?:[^´\\]|ESCAPE)*´`))

// textKinds are the kinds of ownTexts in platforms/prepare.js.
var textKinds = []struct {
	name     string
	form     *regexp.Regexp
	maxBytes int
	onlyWith string // a text that the script must have
}{
	{"zones", regexp.MustCompile(`^"(Africa|America|Asia|Atlantic|Australia|Europe|Indian|Pacific)/[\w/-]+"$`), 300, ""},
	{"locales", regexp.MustCompile(`^"[a-z]{2}-[A-Z]{2}"$`), 50, ""},
	{"templates", regexp.MustCompile(`\{[{%]`), 200 << 10, `ownTexts("templates")`},
}

// preparations returns the lines to add to a script.
func preparations(code string) string {
	var lines strings.Builder
	var texts []string
	for _, part := range strings.Split(code, "\n\n// ") { // esbuild names each file in a comment
		file, _, _ := strings.Cut(part, "\n")
		if !strings.Contains(file, "guesthand:") && !strings.Contains(file, "node_modules/") {
			texts = append(texts, literal.FindAllString(part, -1)...)
		} else if m := moduleLoader.FindStringSubmatch(part); m != nil { // a function may require it only when it is called
			fmt.Fprintf(&lines, "%s.prepare(() => %s(), 0);\n", sharedByRuntime, m[1])
		}
	}
	texts = slices.DeleteFunc(texts, func(text string) bool { return text[0] == '`' && hasSubstitution.MatchString(text) })
	for _, kind := range textKinds {
		if found := matching(texts, kind.form, kind.maxBytes); found != nil && strings.Contains(code, kind.onlyWith) {
			fmt.Fprintf(&lines, "%s.ownTexts.%s = [%s];\n", sharedByRuntime, kind.name, strings.Join(found, ", "))
		}
	}
	return lines.String()
}

var hasSubstitution = regexp.MustCompile(`[^\\](\\\\)*\$\{`)

// matching returns the first different texts of a form that fit into room bytes.
func matching(texts []string, form *regexp.Regexp, room int) (found []string) {
	for _, text := range texts {
		if len(text) <= room && form.MatchString(text) && !slices.Contains(found, text) {
			found = append(found, text)
			room -= len(text)
		}
	}
	return found
}
