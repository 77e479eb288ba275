// Package rules_test checks rules of the repository: the direction of imports, links and paths in the
// documents, and the list of dependencies.
package rules_test

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../.."

// treeFiles returns the repository's files as slash paths from the root. It leaves out files that git
// ignores, if git is installed.
func treeFiles(t *testing.T) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		return walkFiles(t)
	}
	var files []string
	for f := range strings.SplitSeq(string(out), "\x00") {
		if f == "" {
			continue
		}
		if info, err := os.Stat(filepath.Join(root, f)); err == nil && info.Mode().IsRegular() {
			files = append(files, f)
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}

func walkFiles(t *testing.T) []string {
	t.Helper()
	var files []string
	err := fs.WalkDir(os.DirFS(root), ".", func(p string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "bin", "data", "node_modules"}, d.Name()):
			return fs.SkipDir
		case d.Type().IsRegular():
			files = append(files, p)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root, file))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func exists(file string) bool {
	_, err := os.Stat(filepath.Join(root, file))
	return err == nil
}

// The files that a new reader looks for exist.
func TestFiles(t *testing.T) {
	for _, file := range []string{
		"README.md", "ARCHITECTURE.md", "CHANGELOG.md", "LICENSE", "Makefile", "config.toml", "go.mod",
		"abi/ABI.md", "docs/reference/dependencies.md", "SECURITY.md", "CONTRIBUTING.md",
	} {
		if !exists(file) {
			t.Errorf("%s is missing", file)
		}
	}
}

// markdown returns the documents.
func markdown(t *testing.T) []string {
	t.Helper()
	return slices.DeleteFunc(treeFiles(t), func(f string) bool {
		return path.Ext(f) != ".md" || strings.Contains("/"+f, "/testdata/")
	})
}

var (
	fence   = regexp.MustCompile("(?ms)^[ \t]*```.*?^[ \t]*```[ \t]*$")
	link    = regexp.MustCompile(`\]\(([^)\s]+)(?: "[^"]*")?\)`)
	scheme  = regexp.MustCompile(`^[a-z][a-z0-9+.-]*:`)
	heading = regexp.MustCompile(`(?m)^#{1,6} +(.*?) *#*$`)
	ticked  = regexp.MustCompile("`([^`\n]+)`")
)

// Every relative link in the documents leads to an existing file and heading.
func TestLinks(t *testing.T) {
	for _, doc := range markdown(t) {
		text := fence.ReplaceAllString(read(t, doc), "")
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if scheme.MatchString(m[1]) {
				continue
			}
			file, anchor, _ := strings.Cut(m[1], "#")
			target := path.Join(path.Dir(doc), file)
			if file == "" {
				target = doc
			}
			if !exists(target) {
				t.Errorf("%s links to %s, which does not exist", doc, m[1])
			} else if anchor != "" && path.Ext(target) == ".md" && !slices.Contains(anchors(read(t, target)), anchor) {
				t.Errorf("%s links to %s, but %s has no such heading", doc, m[1], target)
			}
		}
	}
}

var namedPage = regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)

// Every page that an error text, a comment or a sample names exists, in files of every language.
func TestNamedPages(t *testing.T) {
	for _, file := range treeFiles(t) {
		text := read(t, file)
		if !strings.Contains(text, "docs/") {
			continue
		}
		for _, m := range namedPage.FindAllStringSubmatch(text, -1) {
			if !exists(m[1]) {
				t.Errorf("%s names %s, which does not exist", file, m[1])
			} else if m[2] != "" && !slices.Contains(anchors(read(t, m[1])), m[2]) {
				t.Errorf("%s names %s, but that page has no such heading", file, m[0])
			}
		}
	}
}

// anchors returns the anchors of a document's headings.
func anchors(text string) []string {
	var names []string
	for _, m := range heading.FindAllStringSubmatch(fence.ReplaceAllString(text, ""), -1) {
		name := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r > 127:
				return r
			}
			return -1
		}, strings.ToLower(m[1]))
		names = append(names, name)
	}
	return names
}

// Every path in backticks in a document exists.
func TestPaths(t *testing.T) {
	for _, doc := range markdown(t) {
		text := fence.ReplaceAllString(read(t, doc), "")
		for _, m := range ticked.FindAllStringSubmatch(text, -1) {
			if p := treePath(m[1]); p != "" && !exists(p) && !exists(exportedIn(p)) {
				t.Errorf("%s names `%s`, which does not exist", doc, m[1])
			}
		}
	}
}

// treePath returns the path in a text in backticks, or "" if it is not a path in this repository. Files
// directly in plugins/ are the reader's own handlers.
func treePath(text string) string {
	p := strings.TrimSuffix(strings.TrimPrefix(text, "./"), "...")
	top, rest, ok := strings.Cut(p, "/")
	if !ok || strings.ContainsAny(p, " *<>{}$|,;=\"'") ||
		!slices.Contains([]string{"host", "abi", "plugins", "drivers", "cmd", "docs", ".make", ".ci", ".packaging"}, top) {
		return ""
	}
	if top == "plugins" && !strings.Contains(rest, "/") && !strings.HasPrefix(rest, "examples") {
		return ""
	}
	return strings.TrimSuffix(p, "/")
}

// exportedIn returns the package of a name such as host/policy.Decide.
func exportedIn(p string) string {
	dir, base := path.Split(p)
	pkg, name, ok := strings.Cut(base, ".")
	if !ok || name == "" || name[0] < 'A' || name[0] > 'Z' {
		return p
	}
	return dir + pkg
}

func TestTreePath(t *testing.T) {
	for _, tc := range []struct{ text, want string }{
		{"host/policy", "host/policy"},
		{"./drivers/...", "drivers"},
		{"plugins/resize.wasm", ""},
		{"plugins/examples/orders", "plugins/examples/orders"},
		{"text/plain", ""},
		{"drivers/<name>", ""},
		{"go test ./host", ""},
	} {
		if got := treePath(tc.text); got != tc.want {
			t.Errorf("treePath(%q) is %q, want %q", tc.text, got, tc.want)
		}
	}
	if got := exportedIn("host/policy.Decide"); got != "host/policy" {
		t.Errorf("exportedIn gives %q", got)
	}
}

// elsewhere matches text that belongs to one machine: the host of a package registry, or an absolute
// path in a work or home folder. The hosts are split so that this file does not match.
var elsewhere = regexp.MustCompile(strings.Join([]string{
	`(?:proxy|sum)\.` + `golang\.org`, `registry\.` + `npmjs\.org`, `(?:deb|security)\.` + `debian\.org`,
	`(?:files\.python` + `hosted|pypi)\.` + `org`, `(?:static|index)\.` + `crates\.io`, `repo1?\.` + `maven\.org`,
	"(?:^|[\\s\"'`(=:,])/(?:work|root|home/[a-z]+)/",
}, "|"))

// mayBeElsewhere is true for each line that elsewhere matches. That expression alone needs seconds for the whole tree.
func mayBeElsewhere(line string) bool {
	return slices.ContainsFunc([]string{".org", ".io", "/work", "/root", "/home"}, func(part string) bool {
		return strings.Contains(line, part)
	})
}

// No file has the host of a registry or a folder of one machine.
func TestElsewhere(t *testing.T) {
	for _, file := range treeFiles(t) {
		text := read(t, file)
		if strings.IndexByte(text[:min(len(text), 8000)], 0) >= 0 {
			continue // not text
		}
		for i, line := range strings.Split(text, "\n") {
			if !mayBeElsewhere(line) {
				continue
			}
			if found := elsewhere.FindString(line); found != "" {
				t.Errorf("%s:%d names %q, which belongs to one machine", file, i+1, strings.TrimSpace(found))
			}
		}
	}
}

// Every script is executable and stops at the first error.
func TestScripts(t *testing.T) {
	for _, file := range treeFiles(t) {
		text := read(t, file)
		if !strings.HasPrefix(text, "#!/usr/bin/env bash\n") {
			continue
		}
		info, err := os.Stat(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode()&0o111 == 0 && filepath.Separator == '/' {
			t.Errorf("%s is not executable", file)
		}
		if !bytes.Contains([]byte(text), []byte("\nset -euo pipefail\n")) {
			t.Errorf("%s lacks set -euo pipefail", file)
		}
	}
}
