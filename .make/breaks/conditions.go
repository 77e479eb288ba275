package main

import (
	"cmp"
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// condition is that of an if, or of a case in a switch without a value.
type condition struct {
	file       string // from the root
	line       int
	source     string // the whole file
	start, end int    // in source
}

func (c condition) String() string {
	return fmt.Sprintf("%s:%d: %s", c.file, c.line, strings.Join(strings.Fields(c.source[c.start:c.end]), " "))
}

// broken returns the file with the condition made false. Its text stays, or a variable or an import could become unused.
func (c condition) broken() string {
	return c.source[:c.start] + "false && (" + c.source[c.start:c.end] + ")" + c.source[c.end:]
}

// baseCommit has the default of make quick.
func baseCommit(ctx context.Context, base string) (string, error) {
	if base == "" {
		fork, _ := output(ctx, nil, "git", "merge-base", "HEAD", "@{upstream}") // a branch need not have one
		base = cmp.Or(fork, "HEAD")
	}
	commit, err := output(ctx, nil, "git", "rev-parse", "--verify", "--end-of-options", base+"^{commit}")
	if err != nil {
		return "", fmt.Errorf("BASE %q is not a commit of this repository; name one that git log shows (%w)", base, err)
	}
	return commit, nil
}

// notProduct matches the files of the helpers of tests, and the one that keeps tests on loopback: a break must not let them out.
var notProduct = regexp.MustCompile(`test/|/dialer/dialer\.go$`)

// changedConditions returns the product's conditions that have a changed line, in the order of files and lines.
func changedConditions(ctx context.Context, base string) (all []condition, _ error) {
	changed, err := changedLines(ctx, base)
	if err != nil {
		return nil, err
	}
	// This leaves out tests, testdata, .make, other modules, and the files of other systems.
	built, err := output(ctx, nil, "go", "list", "-e", "-f",
		`{{range .GoFiles}}{{slice $.ImportPath (len $.Module.Path)}}/{{.}}{{"\n"}}{{end}}`, "./...")
	if err != nil {
		return nil, err
	}
	for _, file := range slices.Sorted(strings.SplitSeq(built, "\n")) {
		if file = strings.TrimPrefix(file, "/"); changed[file] == nil || notProduct.MatchString(file) {
			continue
		}
		found, err := conditions(file, changed[file])
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// conditions returns those of a file that have one of the lines.
func conditions(file string, lines map[int]bool) (found []condition, _ error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	source, positions := string(text), token.NewFileSet()
	tree, err := parser.ParseFile(positions, file, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil || ast.IsGenerated(tree) {
		return nil, err
	}
	add := func(e ast.Expr) {
		start, end := positions.PositionFor(e.Pos(), false), positions.PositionFor(e.End(), false)
		for line := start.Line; line <= end.Line; line++ {
			if lines[line] {
				found = append(found, condition{file, start.Line, source, start.Offset, end.Offset})
				return
			}
		}
	}
	for node := range ast.Preorder(tree) {
		if s, ok := node.(*ast.IfStmt); ok {
			add(s.Cond)
		} else if s, ok := node.(*ast.SwitchStmt); ok && s.Tag == nil {
			for _, clause := range s.Body.List {
				for _, e := range clause.(*ast.CaseClause).List {
					add(e)
				}
			}
		}
	}
	slices.SortFunc(found, func(a, b condition) int { return a.start - b.start })
	return found, nil
}

var hunk = regexp.MustCompile(`^@@ \S+ \+(\d+)(?:,(\d+))? @@`)

// changedLines returns the numbers of the new and changed lines of each Go file in the working tree.
func changedLines(ctx context.Context, base string) (map[string]map[int]bool, error) {
	// Git finds a move only to a file in its index. An index of our own gets the untracked files, and the user's stays as it is.
	work, err := os.MkdirTemp("", "breaks")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(work)
	index := []string{"GIT_INDEX_FILE=" + filepath.Join(work, "index")}
	var diff string
	for _, args := range [][]string{
		{"git", "read-tree", "HEAD"},
		{"git", "add", "--intent-to-add", "."},
		// A file that has moved and left aliases under its old name is a copy to Git. -l0 lifts the limit on the number of moves.
		// The other options overrule the user's settings, and mark new lines so that none looks like a header.
		{"git", "-c", "core.quotePath=false", "diff", "--find-copies=30%", "-l0", "--unified=0", "--inter-hunk-context=0", "--no-prefix",
			"--no-color", "--no-ext-diff", "--no-textconv", "--diff-algorithm=myers", "--output-indicator-new=>", base, "--", "*.go"},
	} {
		if diff, err = output(ctx, index, args...); err != nil {
			return nil, err
		}
	}
	changed := map[string]map[int]bool{}
	var lines map[int]bool
	for line := range strings.Lines(diff) {
		if file, ok := strings.CutPrefix(line, "+++ "); ok {
			lines = map[int]bool{}
			changed[strings.TrimSpace(file)] = lines
		} else if m := hunk.FindStringSubmatch(line); m != nil {
			first, _ := strconv.Atoi(m[1]) // both are digits
			count, _ := strconv.Atoi(cmp.Or(m[2], "1"))
			for i := range count {
				lines[first+i] = true
			}
		}
	}
	return changed, nil
}
