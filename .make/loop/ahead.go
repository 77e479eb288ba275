package main

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
)

// usesDetector reports whether a part runs under the race detector, for which Go compiles every package again.
func (p *part) usesDetector() bool { return slices.Contains(p.Flags, "-race") }

// compileAhead fills Go's cache for the parts under the race detector. It uses only the processor time that the earlier parts
// leave. It reports no errors, because the part itself compiles whatever is missing, and says what is wrong.
func compileAhead(ctx context.Context, parts []*part) {
	for _, p := range parts {
		if !p.usesDetector() {
			continue
		}
		args := []string{"-c", `exec nice -n 19 go list -p 1 -export -test "$@" $(` + p.Packages + ")", "bash"}
		for _, flag := range p.Flags {
			if flag == "-race" || strings.HasPrefix(flag, "-gcflags=") { // go list knows no flags of tests
				args = append(args, flag)
			}
		}
		for _, folder := range slices.Sorted(maps.Keys(p.Tests)) {
			args = append(args, "./"+folder)
		}
		c := command(ctx, "bash", args...)
		c.Env = forBuilding(slices.Concat(os.Environ(), p.Env))
		_ = c.Run()
	}
}
