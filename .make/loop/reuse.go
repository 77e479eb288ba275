package main

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"sync"

	"github.com/guesthand/guesthand/.make/summary"
)

// reuse connects one run of a part with the passes of its packages. A nil reuse uses no pass and leaves none.
type reuse struct {
	passes *passes
	part   *part
	env    []string        // what the part's needs have given
	due    map[string]pass // by folder, of the packages that run
}

func (p *passes) reuseFor(part *part, env []string) *reuse {
	if p == nil {
		return nil
	}
	return &reuse{passes: p, part: part, env: env, due: map[string]pass{}}
}

// divide returns the packages that have to run, and the folders of the packages that have a pass.
func (u *reuse) divide(r *runner, chosen []chosenPackage) (due []chosenPackage, reused []string) {
	if u == nil {
		return chosen, nil
	}
	s := newSearch(u.passes.inputs.files, r.packages, r.table.Harmless)
	for _, c := range chosen {
		sees := view(seesAll)
		if named, err := s.mentionsOf(u.part, c.goPackage); err != nil {
			fmt.Fprintf(r.out, "== the pass of %s depends on all files: %v\n", c.folder, err)
		} else {
			sees = u.passes.inputs.viewOf(c.folder, named)
		}
		one := u.passes.passFor(u.part.Name, c.folder, sees, u.env)
		if u.passes.use(one) {
			reused = append(reused, c.folder)
			continue
		}
		u.due[c.folder] = one
		due = append(due, c)
	}
	if len(reused) > 0 {
		u.passes.tellReused(fmt.Sprintf("%d of %d packages of %s", len(reused), len(chosen), u.part.Name))
	}
	return due, reused
}

// record leaves a pass for each package of a group that has run to its end without a fault. A skip that is not
// known to be harmless may be for a missing tool, so it leaves no pass either.
func (u *reuse) record(ctx context.Context, group []chosenPackage, ended *endWatcher, results []summary.Result) {
	if u == nil {
		return
	}
	var earned []pass
	for _, c := range group {
		own := slices.DeleteFunc(slices.Clone(results), func(t summary.Result) bool { return t.Package != c.ImportPath })
		if !ended.wasOK(c.ImportPath) || !faultless(u.part, c.folder, own) {
			continue
		}
		if at := slices.IndexFunc(own, summary.Result.IsUnusualSkip); at >= 0 {
			fmt.Fprintf(u.passes.out, "== no pass for %s, which has skipped %s: %s\n", u.due[c.folder].name, own[at].Test, own[at].Reason)
			continue
		}
		earned = append(earned, u.due[c.folder])
	}
	u.passes.record(ctx, earned...)
}

// endWatcher passes on the output of a report, and notes the packages that have ended with "ok". The results of tests cannot show
// that: after an interruption, all results of a package may be good although some of its tests never began.
type endWatcher struct {
	io.Writer
	ok sync.Map // the import paths
}

// okLine matches a package's last line, which a report writes in one call.
var okLine = regexp.MustCompile(`^ok  \t(\S+)\t.*\n$`)

func (w *endWatcher) Write(text []byte) (int, error) {
	if line := okLine.FindSubmatch(text); line != nil {
		w.ok.Store(string(line[1]), true)
	}
	return w.Writer.Write(text)
}

func (w *endWatcher) wasOK(importPath string) bool {
	_, ok := w.ok.Load(importPath)
	return ok
}
