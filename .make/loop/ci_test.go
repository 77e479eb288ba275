package main

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"
)

const everything = "check main more"

func TestPassesAreReusedForTheSameTreeOnly(t *testing.T) {
	p := newProject(t)
	ci := (*runner).ci
	p.run("the first run", ci, true, everything)
	p.run("the same tree", ci, true, "main", "reused: more passed at", "reused: check passed at")
	p.write("data.txt", "b")
	p.run("one changed byte", ci, true, everything, "not committed, such as M data.txt")
	p.commit()
	p.run("one committed byte", ci, true, everything)
	t.Setenv("GUESTHAND_TEST_SEED", "7")
	p.run("another setting", ci, true, everything)
	t.Setenv("GOFLAGS", "-mod=mod")
	p.run("another setting of Go", ci, true, everything)
}

func TestChosenPartsLeaveTheirPasses(t *testing.T) {
	p := newProject(t)
	p.run("one part", func(r *runner, ctx context.Context) bool {
		r.only = []string{"more"}
		return r.ci(ctx)
	}, true, "more", "all but more")
	p.run("the rest", (*runner).ci, true, "check main", "reused: more passed at")
}

func TestCIListsEveryFailure(t *testing.T) {
	p := newProject(t)
	ci := (*runner).ci
	again := func(r *runner, ctx context.Context) bool {
		r.again = true
		return r.ci(ctx)
	}
	p.write(os.Getenv("BROKEN"), "once")
	p.run("a flaky test", ci, false, everything+" more", "failed: a TestShared/more (flaky: it passed when it ran again alone)\n"+
		"    .make/test -package a -run '^TestShared$/^more$' more\n", "\nFAIL: ")
	p.run("after a failure", ci, true, "main more", "reused: check")
	p.write(os.Getenv("BROKEN"), "always")
	p.run("two failures", again, false, everything+" more", "(it failed again alone)", "failed: check-one\n    make check-one\n")
	p.run("a failure has ended the earlier passes", ci, false, everything+" more")
}

func TestNoPassAfterAnEditOrAnInterruption(t *testing.T) {
	p := newProject(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	for _, tt := range []struct {
		name      string
		meanwhile func()
	}{
		{"an edit that is taken back", func() {
			if err := os.Chtimes("data.txt", time.Time{}, time.Unix(1, 0)); err != nil {
				t.Fatal(err)
			}
		}},
		{"an interruption", interrupt},
	} {
		var out strings.Builder
		openPasses(ctx, p.outside+"/passes", false, &out).unlessPassed(ctx, "more", nil, func() bool {
			tt.meanwhile()
			return true
		})
		if left, _ := os.ReadDir(p.outside + "/passes"); len(left) > 0 || !strings.Contains(out.String(), "could not renew the pass") {
			t.Errorf("%s has left the passes %v, and the output %q; want none, and the reason", tt.name, left, &out)
		}
	}
}
