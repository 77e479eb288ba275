package golang

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/token"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// Many packages do not compile for WebAssembly because of code that no job needs. This file repairs such a package in three
// stages. First, the package gets the files that it would have on Linux. Then each function that still does not compile is
// replaced by a function that fails when it is called. If that is not enough, the package is reported as an obstacle and
// emptied, so that the compiler can go on to the packages that import it. The compiler describes its errors only as text, so
// the repairs parse that text.

// maxRounds limits how often the compiler runs. Many rounds can be necessary, because the compiler names only ten errors of
// a package at a time.
const maxRounds = 100

// linuxSuffix ends the name of an added copy of a file that the package has only on Linux.
const linuxSuffix = "_bridged.go"

type bridge struct {
	*builder
	packages []*pkg
	gaps     map[string]*gap // the changes so far, by the package's import path
}

// gap describes the changes to a package that did not compile.
type gap struct {
	refused []string // the functions that were replaced by failing ones
	name    string   // the package's name if the package was given up and emptied; otherwise ""
}

// bridgeGaps compiles all packages, and repairs or reports those with errors.
func (b *builder) bridgeGaps(ctx context.Context) (err error) {
	r := &bridge{builder: b, gaps: map[string]*gap{}}
	for range maxRounds {
		if r.packages, err = b.list(ctx, nil, "-deps", "-export"); err != nil {
			return err
		}
		done := true
		for _, p := range r.packages {
			if p.Error == nil || r.givenUp(p.ImportPath) {
				continue
			}
			done = false
			if err := r.repair(ctx, p); err != nil {
				return err
			}
		}
		if done {
			return cmp.Or(r.reportRefused(), b.report.Err())
		}
	}
	return fmt.Errorf("the packages still have errors after %d rounds; see them with GOOS=wasip1 GOARCH=wasm go build", maxRounds)
}

func (r *bridge) givenUp(path string) bool { return r.gaps[path] != nil && r.gaps[path].name != "" }

func (r *bridge) repair(ctx context.Context, p *pkg) error {
	first := r.gaps[p.ImportPath] == nil
	if first {
		r.gaps[p.ImportPath] = &gap{}
	}
	if err := r.open(ctx, p); err != nil {
		return err
	}
	if p.ImportPath == "golang.org/x/sys/unix" { // for WebAssembly, this package has no files or almost none
		standIn, err := copyOf(guestFiles, "patches/unix", r.imports())
		if err != nil {
			return err
		}
		return errors.Join(r.empty(p, "unix"), r.put(filepath.Join(p.Dir, patchPrefix+"terminal.go"), standIn["terminal.go"]))
	}
	if p.Dir == "" || r.patchOf(p) != nil {
		return r.giveUp(p, firstLine(p))
	}
	if first {
		if changed, err := r.takeLinuxFiles(ctx, p); changed || err != nil {
			return err
		}
	}
	files, err := r.sources(p)
	if err != nil {
		return err
	}
	compileErrors := compileErrorsOf(p, files)
	if len(compileErrors) == 0 {
		return r.giveUp(p, firstLine(p))
	}
	var left []string
	inherited := false
	for _, f := range compileErrors {
		if r.followsFromImport(f) {
			inherited = true
		} else if !r.fix(p, f) {
			left = append(left, fmt.Sprintf("%s:%d: %s", f.name, f.line, f.text))
			r.noteMistake(p, f)
		}
	}
	if inherited || len(left) > 0 {
		return r.giveUp(p, strings.Join(left, "; "))
	}
	return errors.Join(r.addRefusal(p), r.save(files))
}

// noteMistake reports an error in the author's own code with its place, counted from the handler's folder.
func (r *bridge) noteMistake(p *pkg, f compileError) {
	if !r.isOwn(p) {
		return
	}
	file := filepath.Join(p.Dir, f.name)
	if from, err := filepath.Abs(r.dir); err == nil {
		if short, err := filepath.Rel(from, file); err == nil {
			file = short
		}
	}
	r.report.Mistakes = append(r.report.Mistakes, report.Mistake{File: file, Line: f.line, Column: f.column, Message: f.text})
}

var constraintLine = lazy.Regexp(`(?m)^//(go:build| \+build) .*`)

// takeLinuxFiles gives a package the files that it has on Linux, and reports whether that added a file. It asks for riscv64,
// because that is a 64-bit processor for which few packages have assembly code.
func (r *bridge) takeLinuxFiles(ctx context.Context, p *pkg) (changed bool, _ error) {
	listed, err := r.list(ctx, []string{"GOOS=linux", "GOARCH=riscv64"}, "-find", p.ImportPath)
	if err != nil {
		return false, err
	}
	wanted := listed[0].GoFiles
	for _, name := range wanted {
		if slices.Contains(p.GoFiles, name) {
			continue
		}
		changed = true
		file := filepath.Join(p.Dir, name)
		text, err := r.read(file)
		if err != nil {
			return false, err
		}
		if err := r.put(strings.TrimSuffix(file, ".go")+linuxSuffix, constraintLine.ReplaceAllString(text, "")); err != nil {
			return false, err
		}
	}
	for _, name := range p.GoFiles {
		if changed && !slices.Contains(wanted, name) {
			r.hide(filepath.Join(p.Dir, name))
		}
	}
	return changed, nil
}

// compileError is one error message of the compiler.
type compileError struct {
	file         *source // nil if the error is not in one of the package's Go files
	pos          token.Pos
	name, text   string
	line, column int
}

var compileErrorLine = lazy.Regexp(`(?m)^(\S.*?\.go):(\d{1,9}):(\d{1,9}): (.*)`)

func compileErrorsOf(p *pkg, files []*source) (compileErrors []compileError) {
	for _, m := range compileErrorLine.FindAllStringSubmatch(p.Error.Err, -1) {
		name := filepath.Base(m[1])
		line, _ := strconv.Atoi(m[2]) // the pattern allows only digits
		column, _ := strconv.Atoi(m[3])
		f := compileError{name: strings.Replace(name, linuxSuffix, ".go", 1), line: line, column: column, text: m[4]}
		i := slices.Index(p.GoFiles, name)
		if i >= 0 && line <= files[i].positions.LineCount() {
			f.file = files[i]
			f.pos = f.file.positions.LineStart(line) + token.Pos(column-1)
		}
		if f.text != "too many errors" {
			compileErrors = append(compileErrors, f)
		}
	}
	return compileErrors
}

func (f compileError) in(n ast.Node) bool { return n.Pos() <= f.pos && f.pos < n.End() }

// followsFromImport reports whether an error only says that a name is missing in an imported package that was emptied.
func (r *bridge) followsFromImport(f compileError) bool {
	return f.file != nil && slices.ContainsFunc(f.file.Imports, func(spec *ast.ImportSpec) bool {
		path := importPath(spec)
		return r.givenUp(path) && strings.HasPrefix(f.text, "undefined: "+localName(spec, r.gaps[path].name)+".")
	})
}

const syscallAlias = "guesthand_syscall"

var (
	systemName = lazy.Regexp(`(syscall|\bunix)"?\.`)
	// unixConstant matches the error for a missing signal or error number of package unix. Package syscall has the same
	// constants.
	unixConstant = lazy.Regexp(`^undefined: unix\.(SIG|E)[A-Z0-9]+$`)
)

// fix edits a file so that a compile error goes away, and reports whether it could. It does not touch the author's own
// mistakes, which the author must see.
func (r *bridge) fix(p *pkg, f compileError) bool {
	s := f.file
	if s == nil {
		return false
	}
	for _, spec := range s.Imports {
		if f.in(spec) && strings.HasSuffix(f.text, " and not used") && slices.Contains(p.GoFiles, patchPrefix+"refusal.go") {
			s.replace(spec, "_ "+spec.Path.Value)
			return true
		}
	}
	if unixConstant.MatchString(f.text) {
		s.edits[f.pos-token.Pos(len("unix."))] = edit{f.pos, syscallAlias + "."}
		if !strings.Contains(s.text, syscallAlias) {
			s.replace(s.Name, s.Name.Name+"; import "+syscallAlias+` "syscall"`)
		}
		return true
	}
	if r.isOwn(p) && !systemName.MatchString(f.text) {
		return false
	}
	for _, function := range s.functions() {
		name := fullName(function)
		if function.Body != nil && f.in(function.Body) && name != "init" && name != "main" {
			why := fmt.Sprintf("%s of %s cannot run in WebAssembly (%s)", name, p.ImportPath, f.text)
			s.replace(function, s.refusing(function, why))
			r.gaps[p.ImportPath].refused = append(r.gaps[p.ImportPath].refused, name)
			return true
		}
	}
	return dropValue(f)
}

// dropValue removes a constant or variable of the package whose declaration has the error, and reports whether it could. The
// functions that use the value then do not compile, and are replaced in the next round. It leaves a declaration alone if removing
// it could go unnoticed: one that calls a function, or one that the next constant repeats.
func dropValue(f compileError) bool {
	for _, declaration := range f.file.Decls {
		group, ok := declaration.(*ast.GenDecl)
		if !ok {
			continue
		}
		for i, spec := range group.Specs {
			value, ok := spec.(*ast.ValueSpec)
			if !ok || !f.in(value) || len(calledNames(value)) > 0 {
				continue
			}
			isRepeated := group.Tok == token.CONST && i+1 < len(group.Specs) && group.Specs[i+1].(*ast.ValueSpec).Values == nil
			if !isRepeated {
				f.file.replace(value, "_ = 0")
			}
			return !isRepeated
		}
	}
	return false
}

func (r *bridge) reportRefused() error {
	for _, p := range r.packages {
		g := r.gaps[p.ImportPath]
		if g == nil || g.name != "" || len(g.refused) == 0 {
			continue
		}
		refused := slices.Compact(slices.Sorted(slices.Values(g.refused)))
		files, err := r.sources(p)
		if err != nil {
			return err
		}
		o := report.Obstacle{
			Where: p.ImportPath,
			What:  "these functions do not compile for WebAssembly: " + strings.Join(refused, ", "),
			Remedy: "none if neither the start nor a job calls them; guesthand check tries the start, " +
				"and a message that calls one becomes a dead letter",
		}
		if early := calledAtStart(files, refused); len(early) > 0 {
			o.What += "; the package's initialization calls " + strings.Join(early, ", ") + ", so the module will probably not start"
			o.Remedy = r.remedy(p)
		}
		r.report.AddObstacle(o)
	}
	return nil
}

func firstLine(p *pkg) string {
	lines := strings.Split(strings.TrimPrefix(p.Error.Err, "# "+p.ImportPath+"\n"), "\n")
	return strings.TrimSuffix(lines[0], "; to add it:")
}

func (r *bridge) patchOf(p *pkg) *library {
	if i := slices.IndexFunc(r.workers, func(l *library) bool { return l.path == p.ImportPath }); i >= 0 {
		return r.workers[i]
	}
	return nil
}

// giveUp reports a package as a fatal obstacle, and empties it. If cause is "", only the package's imports are to blame, and
// the package gets no obstacle of its own.
func (r *bridge) giveUp(p *pkg, cause string) error {
	name := p.Name
	for _, file := range p.IgnoredGoFiles {
		text, err := r.read(filepath.Join(p.Dir, file))
		if err != nil {
			return err
		}
		if strings.Contains(text, "\nimport \"C\"") && cause != "" {
			name = parse(file, text).Name.Name
			cause = "it needs cgo"
		}
	}
	r.gaps[p.ImportPath].name = cmp.Or(name, "unknown")
	if cause != "" {
		r.report.AddObstacle(report.Obstacle{
			What: p.ImportPath + " does not compile for WebAssembly: " + cause, Remedy: r.remedy(p), Fatal: true,
		})
	}
	if p.Dir == "" || p.Name == "main" {
		return nil
	}
	return r.empty(p, r.gaps[p.ImportPath].name)
}

// empty replaces a package's files with one file that has only the package's imports. The compiler can then still find the
// errors of the imported packages.
func (r *bridge) empty(p *pkg, name string) error {
	for _, file := range p.GoFiles {
		r.hide(filepath.Join(p.Dir, file))
	}
	text := "package " + name + "\n"
	for _, imported := range p.Imports {
		text += fmt.Sprintf("import _ %q\n", imported)
	}
	return r.put(filepath.Join(p.Dir, patchPrefix+"empty.go"), text)
}

func (r *bridge) remedy(p *pkg) string {
	l := r.patchOf(p)
	switch {
	case p.Dir == "":
		return "run go mod tidy"
	case l != nil:
		return fmt.Sprintf("use %s %s, not %s", path.Base(l.path), l.versions, p.Module.Version)
	case r.isOwn(p):
		return "correct it, or put that code into a file with //go:build !wasip1"
	}
	chain := []string{p.ImportPath}
	for _, other := range r.packages { // go list names each package before its importers
		if slices.Contains(other.Imports, chain[0]) {
			chain = slices.Insert(chain, 0, other.ImportPath)
			if r.isOwn(other) {
				break
			}
		}
	}
	return "try a newer version, or put its use into a file with //go:build !wasip1: " + strings.Join(chain, " imports ")
}
