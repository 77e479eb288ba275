package main

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// A test must name a file to read it. So a search of the test's strings finds what it reads, without a list to keep.
// The search also finds names in mere messages. That only makes a package run more often.

// mentions are the names of prose and of test files in some texts.
type mentions struct {
	beginnings []string // such as "docs/brokers/"
	endings    []string // such as "nats.md", or "_test.go" for all test files
}

func (m mentions) cover(file string) bool {
	return slices.ContainsFunc(m.beginnings, func(s string) bool { return strings.HasPrefix(file, s) }) ||
		slices.ContainsFunc(m.endings, func(s string) bool { return strings.HasSuffix(file, s) })
}

var (
	docsPath  = regexp.MustCompile(`\bdocs\b(/[\w/-]*)?`)
	fileName  = regexp.MustCompile(`([^\s/"'(=]*)(\.md|_test\.go)\b`)
	plainName = regexp.MustCompile(`^[\w-]*$`)
	// allTests matches a pattern for Go files, and the commands that compile or list test files.
	allTests = regexp.MustCompile(`\*\.go\b|\bgo (test|vet)\b|\bgofmt\b|^(vet|-test)$`)
	// wholeTree matches the commands that list or search all files.
	wholeTree = regexp.MustCompile(`\bls-files\b|\bgit grep\b`)
)

func (m *mentions) add(text string) {
	m.beginnings = append(m.beginnings, docsPath.FindAllString(text, -1)...)
	for _, name := range fileName.FindAllStringSubmatch(text, -1) {
		if plainName.MatchString(name[1]) {
			m.endings = append(m.endings, name[0])
		} else { // a pattern, a format or a variable
			m.endings = append(m.endings, name[2])
		}
	}
	if allTests.MatchString(text) {
		m.endings = append(m.endings, "_test.go")
	}
	if wholeTree.MatchString(text) {
		m.endings = append(m.endings, "")
	}
}

// search finds the mentions of packages. It reads each file once.
type search struct {
	files    map[string][]string // the Go files and the scripts, by their own path and by their folder
	packages map[string]*goPackage
	harmless map[string][]string // as in the table
	sources  map[string]source   // by file
}

func newSearch(files []string, packages []*goPackage, harmless map[string][]string) *search {
	s := &search{files: map[string][]string{}, packages: map[string]*goPackage{}, harmless: harmless, sources: map[string]source{}}
	for _, file := range files {
		if slices.Contains([]string{".go", ".sh", ""}, path.Ext(file)) {
			s.files[file] = []string{file}
			s.files[path.Dir(file)] = append(s.files[path.Dir(file)], file)
		}
	}
	for _, p := range packages {
		s.packages[p.ImportPath] = p
	}
	return s
}

// mentionsOf searches the tests of a package, the test helpers that they import, the scripts of the part, and the scripts that
// any of these name. It leaves out the product's code, which names pages in its messages but runs without the repository.
func (s *search) mentionsOf(p *part, pkg *goPackage) (all mentions, _ error) {
	var queue []string
	follow := func(names []string) {
		for _, name := range names {
			for _, file := range s.files[name] {
				if (!isTestFile(file) || path.Dir(file) == pkg.folder) && !slices.Contains(queue, file) {
					queue = append(queue, file)
				}
			}
		}
	}
	queue = slices.DeleteFunc(slices.Clone(s.files[pkg.folder]), func(file string) bool { return !isTestFile(file) })
	follow(s.helpers([]string{pkg.ImportPath}))
	follow(ownScript.FindAllString(strings.Join(p.Needs, " ")+" "+p.Prepare, -1))
	for i := 0; i < len(queue); i++ {
		from, ok := s.sources[queue[i]]
		if !ok {
			var err error
			if from, err = readSource(queue[i], s.harmless[queue[i]]); err != nil {
				return mentions{}, err
			}
			s.sources[queue[i]] = from
		}
		all.beginnings = append(all.beginnings, from.beginnings...)
		all.endings = append(all.endings, from.endings...)
		follow(from.scripts)
		follow(s.helpers(from.imports))
	}
	return all, nil
}

// helpers returns the folders of those packages that serve tests.
func (s *search) helpers(importPaths []string) (folders []string) {
	for _, importPath := range importPaths {
		p := s.packages[importPath]
		if p != nil && (strings.HasSuffix(p.folder, "test") || p.isEndToEnd() || slices.Contains(p.Imports, "testing")) {
			folders = append(folders, p.folder)
		}
	}
	return folders
}
