package python

import (
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// requirement is one Requires-Dist line in a distribution's metadata.
type requirement struct {
	name     string // in the normalized form of PEP 503
	versions string // the allowed versions, such as ">=1.2,<2"; "" allows all
	marker   string // the condition under which the requirement applies, or ""
}

var (
	requiresLine  = lazy.Regexp(`(?m)^Requires-Dist: *([\w.-]+) *(?:\[[^\]\n]*\])? *\(?([^;)\n]*)\)? *;?(.*)$`)
	nameSeparator = lazy.Regexp(`[-_.]+`)
	versionClause = lazy.Regexp(`([<>=!~]=?)=? *v?([\d.]+)(\*?)`)
	releasePart   = lazy.Regexp(`^\d+(\.\d+)*`)
)

// readMetadata sets the name, the version and the requirements from the headers of the file METADATA.
func (d *distribution) readMetadata(text string) {
	field := func(name string) string {
		_, rest, _ := strings.Cut("\n"+text, "\n"+name+": ")
		value, _, _ := strings.Cut(rest, "\n")
		return value
	}
	d.name = normalized(field("Name"))
	d.version = field("Version")
	for _, match := range requiresLine.FindAllStringSubmatch(text, -1) {
		d.requires = append(d.requires, requirement{normalized(match[1]), strings.TrimSpace(match[2]), match[3]})
	}
}

func normalized(name string) string {
	return strings.ToLower(nameSeparator.ReplaceAllString(name, "-"))
}

// allows reports whether a version meets the requirement. It follows PEP 440, but treats a pre-release or post-release like
// the release itself.
func (r requirement) allows(version string) bool {
	have := release(version)
	for _, clause := range versionClause.FindAllStringSubmatch(r.versions, -1) {
		want := release(clause[2])
		parts := max(len(have), len(want))
		if clause[3] == "*" {
			parts = len(want)
		}
		order := compareReleases(have, want, parts)
		holds := map[string]bool{
			"==": order == 0, "!=": order != 0, "<": order < 0, "<=": order <= 0, ">": order > 0, ">=": order >= 0,
			"~=": order >= 0 && compareReleases(have, want, max(len(want)-1, 0)) == 0,
		}
		if !holds[clause[1]] {
			return false
		}
	}
	return true
}

// release returns the numbers that a version begins with.
func release(version string) (numbers []int) {
	for part := range strings.SplitSeq(releasePart.FindString(version), ".") {
		if n, err := strconv.Atoi(part); err == nil {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// compareReleases compares the first parts numbers of two versions. A missing number counts as zero.
func compareReleases(a, b []int, parts int) int {
	zeros := make([]int, parts)
	return slices.Compare(slices.Concat(a, zeros)[:parts], slices.Concat(b, zeros)[:parts])
}
