package survey

import (
	"fmt"
	"regexp"
	"sort"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// code has the author's part of a bundle. esbuild has printed it in one style, without unused code, and has given each
// variable of a top level its own name.
type code struct {
	text     string
	places   []place // in the order of their offsets
	packages map[string]bool
}

type place struct {
	offset int
	file   string
	line   uint32
}

func (p place) String() string { return fmt.Sprintf("%s:%d", p.file, p.line) }

var packageFile = regexp.MustCompile(`^.*node_modules/((?:@[^/]+/)?[^/]+)/`)

func readCode(s guest.Script) *code {
	c := &code{packages: map[string]bool{}}
	own := make([]bool, len(s.Files))
	for i, f := range s.Files {
		if m := packageFile.FindStringSubmatch(f.Name); m != nil {
			c.packages[m[1]] = true
		} else {
			own[i] = !strings.HasPrefix(f.Name, "guesthand:")
		}
	}
	var text strings.Builder
	for i, l := range s.Lines {
		file := sort.Search(len(s.Files), func(i int) bool { return s.Files[i].Before >= l.Number }) - 1
		if own[file] && i+1 < len(s.Lines) { // the last lines are the builder's
			c.places = append(c.places, place{text.Len(), s.Files[file].Name, l.Number - s.Files[file].Before})
			text.Write(s.Code[l.Offset:s.Lines[i+1].Offset])
		}
	}
	c.text = text.String()
	return c
}

// match is where a pattern matches, with its first group that has matched.
type match struct {
	place
	group string
}

func (c *code) find(pattern *regexp.Regexp) (all []match) {
	for _, at := range pattern.FindAllStringSubmatchIndex(c.text, -1) {
		m := match{place: c.places[sort.Search(len(c.places), func(i int) bool { return c.places[i].offset > at[0] })-1]}
		for i := 2; i < len(at) && m.group == ""; i += 2 {
			if at[i] >= 0 {
				m.group = c.text[at[i]:at[i+1]]
			}
		}
		all = append(all, m)
	}
	return all
}

// firstArgument follows the name of a function, and captures the beginning of its first argument.
const firstArgument = `\d*\)?\(\s*(?:\{\s*name: )?((?:"[^"]*"|[^,;)}\n])+)`

const maxIndirections = 5

var literal = regexp.MustCompile(`"([^"]+)"`)

// value returns the text that an expression most likely has, or "".
func (c *code) value(expression string) string {
	for range maxIndirections {
		if m := literal.FindStringSubmatch(expression); m != nil {
			return m[1]
		}
		path := strings.Split(strings.TrimSpace(expression), ".")
		last := len(path) - 1
		definition := regexp.QuoteMeta(path[last]) + `(?: =|:) ("[^"]*"|[^,;\n]+)`
		switch {
		case last > 0 && path[last] == "name":
			definition = " " + regexp.QuoteMeta(path[last-1]) + ` = new [\w$.]+` + firstArgument
		case last > 0:
			definition = " " + regexp.QuoteMeta(path[last-1]) + ` = [^;]*?\b` + definition
		default: // only a constant of a top level
			definition = `var (?:[^;]*?, )?` + regexp.QuoteMeta(path[0]) + ` = ("[^"]*"|[^,;\n]+)`
		}
		m := regexp.MustCompile(definition).FindStringSubmatch(c.text)
		if m == nil {
			break
		}
		expression = m[1]
	}
	return ""
}
