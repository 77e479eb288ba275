package adapted

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Versions is one version, or a range such as "3.2 to 3.3.11". A short version such as "3.2" stands for all versions that
// begin with those numbers.
type Versions struct {
	text        string
	first, last []int
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *Versions) UnmarshalText(text []byte) error {
	first, last, isRange := strings.Cut(string(text), " to ")
	if !isRange {
		last = first
	}
	*v = Versions{string(text), numbers(first), numbers(last)}
	if v.first == nil || v.last == nil {
		return fmt.Errorf(`%q must look like "3.2" or "3.2 to 3.3.11"`, text)
	}
	return nil
}

func (v Versions) String() string { return v.text }

func (v Versions) contains(version string) bool {
	version, _, _ = strings.Cut(version, ".post") // a post-release has the same code as its release
	n := numbers(version)
	return n != nil && slices.Compare(n, v.first) >= 0 && slices.Compare(n[:min(len(n), len(v.last))], v.last) <= 0
}

// numbers splits a version at its dots. It returns nil if a part is not a number, as in a release candidate.
func numbers(version string) (all []int) {
	for part := range strings.SplitSeq(version, ".") {
		n, err := strconv.Atoi(part)
		if err != nil {
			return nil
		}
		all = append(all, n)
	}
	return all
}

func (p *Package) wasTried(version string) bool {
	return slices.ContainsFunc(p.Tried, func(v Versions) bool { return v.contains(version) })
}

func (p *Package) triedText() string {
	var texts []string
	for _, v := range p.Tried {
		texts = append(texts, v.text)
	}
	return strings.Join(texts, ", ")
}
