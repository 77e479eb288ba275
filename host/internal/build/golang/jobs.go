package golang

import (
	"go/ast"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/golang/queueing"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// This file guesses a program's jobs and queues from its syntax. The guesses serve only the report: the module runs every
// job that the program registers.

// riverJobs adds River's jobs to the report. For each type T that the program uses in river.Job[T], the job's name is what
// T's method Kind returns.
func (b *builder) riverJobs(p *program) {
	worked := map[string]bool{}
	for f, e := range nodes[*ast.IndexExpr](p) {
		if f.name(e.X) == river.path+".Job" {
			worked[f.name(e.Index)+".Kind"] = true
		}
	}
	for f, method := range nodes[*ast.FuncDecl](p) {
		if !worked[f.pkg.ImportPath+"."+fullName(method)] {
			continue
		}
		for n := range ast.Preorder(method) {
			if r, ok := n.(*ast.ReturnStmt); ok && len(r.Results) == 1 {
				b.addJob(p, f, r.Results[0])
			}
		}
	}
}

// asynqJobs adds asynq's jobs to the report. Their names are the patterns that the program registers with a ServeMux,
// directly or through one of the program's own functions.
func (b *builder) asynqJobs(p *program) {
	registers := func(f *file, call *ast.CallExpr) bool {
		name := f.name(call.Fun)
		return (name == ".Handle" || name == ".HandleFunc") && len(call.Args) == 2 && slices.Contains(f.pkg.Imports, asynq.path)
	}
	wrappers := map[string]bool{}
	for f, function := range nodes[*ast.FuncDecl](p) {
		for n := range ast.Preorder(function) {
			call, ok := n.(*ast.CallExpr)
			if ok && registers(f, call) && p.text(f, call.Args[0], 0) == "" {
				wrappers["."+function.Name.Name] = true
			}
		}
	}
	for f, call := range nodes[*ast.CallExpr](p) {
		if registers(f, call) || (wrappers[path.Ext(f.name(call.Fun))] && len(call.Args) > 1) {
			b.addJob(p, f, call.Args[0])
		}
	}
}

var httpPattern = lazy.Regexp(`^([A-Z]+ )?/`)

func (b *builder) addJob(p *program, f *file, name ast.Expr) {
	text := p.text(f, name, 0)
	if text != "" && !httpPattern.MatchString(text) {
		b.report.AddJob(report.Job{Name: text, Where: b.where(f, name)})
	}
}

// queues returns the queues that the program names, converted to the host's form of queue names.
func (p *program) queues() []string {
	found := map[string]bool{"default": true}
	add := func(f *file, e ast.Expr) { found[queueing.QueueName(p.text(f, e, 0))] = true }
	for f, call := range nodes[*ast.CallExpr](p) {
		if len(call.Args) > 0 && (f.name(call.Fun) == asynq.path+".Queue" || strings.HasSuffix(f.of(call.Fun), ".Queues().Add")) {
			add(f, call.Args[0])
		}
	}
	weighted := map[ast.Expr]bool{} // the values of asynq.Config.Queues
	for f, literal := range nodes[*ast.CompositeLit](p) {
		m, isMap := literal.Type.(*ast.MapType)
		for _, element := range literal.Elts {
			switch field, ok := element.(*ast.KeyValueExpr); {
			case !ok:
			case f.name(literal.Type) == river.path+".InsertOpts" && f.of(field.Key) == "Queue":
				add(f, field.Value)
			case f.name(literal.Type) == asynq.path+".Config" && f.of(field.Key) == "Queues":
				weighted[field.Value] = true
			case weighted[literal],
				isMap && f.name(m.Value) == river.path+".QueueConfig",
				isMap && f.of(m.Value) == "int" && strings.Contains(f.of(field.Key), "Queue"):
				add(f, field.Key)
			}
		}
	}
	delete(found, "")
	return slices.Sorted(maps.Keys(found))
}
