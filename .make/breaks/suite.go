package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/BurntSushi/toml"
)

const tableFile = ".make/parts.toml"

type verdict string

const (
	noticed   verdict = "noticed"
	unnoticed verdict = "UNNOTICED"
	noVerdict verdict = "NO VERDICT"
)

// suite is the tests of one package.
type suite struct {
	folder  string
	hang    time.Duration
	exports string   // shell assignments with the paths of its servers
	leftOut []string // the tests that tableFile gives to other parts, because they are slow or need more

	unbroken *result         // nil until it is needed
	skipped  map[string]bool // the tests that did not run against an unnoticed break
}

// newSuite provides what make test needs, or the part that has the whole package.
func newSuite(ctx context.Context, folder string, hang time.Duration) (*suite, error) {
	var table struct {
		Part []struct {
			Needs  []string
			Tests  map[string][]string
			Beside bool
		}
	}
	if _, err := toml.DecodeFile(tableFile, &table); err != nil {
		return nil, err
	}
	s := &suite{folder: folder, hang: hang, skipped: map[string]bool{}}
	var needs []string
	for i, p := range table.Part {
		if i == 0 || !p.Beside && slices.Contains(p.Tests[folder], "*") {
			needs = p.Needs
		} else if !p.Beside {
			s.leftOut = append(s.leftOut, p.Tests[folder]...)
		}
	}
	c := exec.CommandContext(ctx, "bash", "-ec", strings.Join(needs, "\n"))
	c.Stderr = os.Stderr // says which servers are missing
	exports, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(needs, " && "), err)
	}
	s.exports = string(exports)
	return s, nil
}

// try runs the tests with a break. An error means that no further break can be tried.
func (s *suite) try(ctx context.Context, c condition) (_ verdict, why string, _ error) {
	if s.unbroken == nil || s.unbroken.failure == "" {
		r, err := s.run(ctx, &c)
		switch {
		case err != nil:
			return "", "", err
		case !r.built:
			return noVerdict, r.failure, nil
		case r.failure == "":
			for _, name := range slices.Concat(r.skipped, s.leftOut) {
				s.skipped[name] = true
			}
			if !r.passedAny {
				why = "the package has no test that runs"
			}
			return unnoticed, why, nil
		}
		why = r.failure
	}
	// A failure is the break's work only if the tests pass without it.
	if s.unbroken == nil {
		r, err := s.run(ctx, nil)
		if err != nil {
			return "", "", err
		}
		s.unbroken = &r
	}
	if s.unbroken.failure != "" {
		return noVerdict, "without any break: " + s.unbroken.failure, nil
	}
	return noticed, why, nil
}
