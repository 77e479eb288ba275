package main

import (
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// inputs says on which files the tests of a package depend. They depend on every tracked file, with two exceptions: prose, and
// the test files of other packages. A file of these kinds counts only for the packages that name it.
type inputs struct {
	files    []string        // all tracked files, sorted
	embedded []string        // patterns from the repository's root, of go:embed and of the targets of symbolic links
	optional map[string]bool // what isOptional says of the tracked files
}

var embedDirective = regexp.MustCompile(`(?m)^\s*//go:embed\s(.*)`)

// findInputs reads the directives itself, because go list leaves out those of tests, of guests and of other modules.
func findInputs(t tree) (*inputs, error) {
	in := &inputs{files: slices.Sorted(maps.Keys(t.files)), optional: map[string]bool{}}
	for _, file := range in.files {
		patterns, err := embeddedBy(file, t.files[file])
		if err != nil {
			return nil, err
		}
		for _, pattern := range patterns {
			in.embedded = append(in.embedded, path.Join(path.Dir(file), strings.TrimPrefix(pattern, "all:")))
		}
	}
	for _, file := range in.files {
		in.optional[file] = in.isOptional(file)
	}
	return in, nil
}

// embeddedBy returns patterns for the files whose content can be read through a file.
func embeddedBy(file string, state trackedFile) (patterns []string, _ error) {
	if state.isLink() {
		target, err := os.Readlink(file)
		return []string{target}, err
	}
	if path.Ext(file) != ".go" {
		return nil, nil
	}
	text, err := os.ReadFile(file)
	if !strings.Contains(string(text), "//go:embed") { // much faster than the expression
		return nil, err
	}
	for _, directive := range embedDirective.FindAllStringSubmatch(string(text), -1) {
		if strings.ContainsAny(directive[1], "\"`") { // a quoted pattern may have spaces
			return []string{"*"}, nil
		}
		patterns = append(patterns, strings.Fields(directive[1])...)
	}
	return patterns, err
}

// isOptional reports whether a file is prose or a test file, and is neither embedded nor a sample. Markdown deep in a folder
// other than docs may belong to a sample, so it is not prose.
func (in *inputs) isOptional(file string) bool {
	isProse := path.Ext(file) == ".md" && (strings.HasPrefix(file, "docs/") || strings.Count(file, "/") <= 1)
	return (isProse || isTestFile(file)) && !in.isData(file)
}

// isData reports whether a file is a sample, is embedded, or is the target of a link.
func (in *inputs) isData(file string) bool {
	if strings.Contains("/"+file, "/testdata/") {
		return true
	}
	for name := file; name != "."; name = path.Dir(name) {
		for _, pattern := range in.embedded {
			if matches, err := path.Match(pattern, name); matches || err != nil {
				return true
			}
		}
	}
	return false
}

// leftOver matches what builds, hosts and editors leave in the tree, and hidden files and notes, which no compiler looks for.
var leftOver = regexp.MustCompile(`^(bin|dist|data|\.idea|\.vscode)/|^plugins/(\.|[^/]+\.wasm$)|^coverage\.\w+$|^\.make/test\.json$|` +
	`(^|/)\.[^/]+$|(\.test|\.prof|\.md|~)$`)

// usableIgnored returns the files that Git ignores, but that could get into a build. Another clone would not have them.
func (in *inputs) usableIgnored(t tree) []string {
	isUnused := func(file string) bool { return leftOver.MatchString(file) && !in.isData(file) }
	return slices.DeleteFunc(slices.Clone(t.ignored), isUnused)
}

func isTestFile(file string) bool { return strings.HasSuffix(file, "_test.go") }

// view reports whether a file, which may be new, can change the result of a run.
type view func(file string) bool

func seesAll(string) bool { return true }

// viewOf returns the view of the package in a folder.
func (in *inputs) viewOf(folder string, named mentions) view {
	return func(file string) bool {
		optional, tracked := in.optional[file]
		if !tracked {
			optional = in.isOptional(file)
		}
		return !optional || (isTestFile(file) && path.Dir(file) == folder) || named.cover(file)
	}
}
