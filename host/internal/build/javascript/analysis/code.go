package analysis

import (
	"fmt"
	"regexp"
	"sort"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// code holds the author's part of a bundle. Regular expressions are enough to search it, because esbuild has printed it in
// one style, has removed unused code, and has given each top-level variable a unique name.
type code struct {
	text     string
	places   []place // the origins of the lines of text, ordered by offset
	packages map[string]bool
}

type place struct {
	offset int
	file   string
	line   uint32
}

func (p place) String() string { return fmt.Sprintf("%s:%d", p.file, p.line) }

var packageFile = lazy.Regexp(`^.*node_modules/((?:@[^/]+/)?[^/]+)/`)

func readCode(s guest.Script) *code {
	c := &code{packages: map[string]bool{}}
	own := make([]bool, len(s.Files))
	for i, f := range s.Files {
		m := packageFile.FindStringSubmatch(f.Name)
		if m != nil {
			c.packages[m[1]] = true
		} else {
			own[i] = !strings.HasPrefix(f.Name, "guesthand:")
		}
	}
	var text strings.Builder
	for i, l := range s.Lines {
		file := sort.Search(len(s.Files), func(i int) bool { return s.Files[i].Before >= l.Number }) - 1
		if own[file] && i+1 < len(s.Lines) { // the builder has appended the code after the last entry
			c.places = append(c.places, place{text.Len(), s.Files[file].Name, l.Number - s.Files[file].Before})
			text.Write(s.Code[l.Offset:s.Lines[i+1].Offset])
		}
	}
	c.text = text.String()
	return c
}

// match is the place of a pattern's match, with the text of the first group that took part in the match.
type match struct {
	place
	group string
	end   int // the offset after the match
}

func (c *code) find(pattern *lazy.Pattern) (all []match) {
	for _, at := range pattern.FindAllStringSubmatchIndex(c.text, -1) {
		first := at[0]
		if c.text[first] == '\n' && at[1] > first+1 { // the pattern has looked at the letter before a name
			first++
		}
		m := match{place: c.places[sort.Search(len(c.places), func(i int) bool { return c.places[i].offset > first })-1], end: at[1]}
		for i := 2; i < len(at) && m.group == ""; i += 2 {
			if at[i] >= 0 {
				m.group = c.text[at[i]:at[i+1]]
			}
		}
		all = append(all, m)
	}
	return all
}

// firstArgument is the part of a pattern that follows a function's name. It captures the beginning of the call's first
// argument.
const firstArgument = `\d*\)?\(\s*(?:\{\s*name: )?((?:"[^"]*"|[^,;)}\n])+)`

const maxIndirections = 5

var literal = lazy.Regexp(`"([^"]+)"`)

// value returns the string that an expression most likely evaluates to, or "". It follows the definitions of constants and
// of object members.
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
		default: // a plain name counts only if it is defined at a top level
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
