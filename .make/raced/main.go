// Command raced finds what `make test` has left to run after `make test-race`:
//
//	go list -f '{{.ImportPath}} {{.Dir}}' PACKAGES | raced LOG FOLDER
//
// LOG is the output of `go test -json` under the race detector. raced prints each package that still has tests to run.
// It writes a -test.skip pattern for the package's passed tests to FOLDER/<the package's directory>/skip, where the
// script .make/raced/skip reads it. A test does not count as passed if it or one of its subtests was skipped.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: raced LOG FOLDER")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "raced:", err)
		os.Exit(1)
	}
}

func run(logFile, folder string, packages io.Reader, left io.Writer) error {
	log, err := os.Open(logFile)
	if err != nil {
		return err
	}
	defer log.Close()
	passed, err := readPassed(log)
	if err != nil {
		return fmt.Errorf("%s is not the output of go test -json: %w", logFile, err)
	}
	lines := bufio.NewScanner(packages)
	for lines.Scan() {
		pkg, dir, _ := strings.Cut(lines.Text(), " ")
		if done := passed[pkg]; len(done) > 0 {
			tests, err := declared(dir)
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(tests, func(test string) bool { return !slices.Contains(done, test) }) {
				continue
			}
			at := filepath.Join(folder, dir)
			if err := errors.Join(os.MkdirAll(at, 0o700), os.WriteFile(filepath.Join(at, "skip"), []byte(pattern(done)), 0o600)); err != nil {
				return err
			}
		}
		fmt.Fprintln(left, pkg)
	}
	return lines.Err()
}

var testFunction = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)[^(]*)\(`)

// declared lists the tests in a package's sources. The log does not name a test that -run has left out.
func declared(dir string) (tests []string, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		if !strings.HasSuffix(file.Name(), "_test.go") {
			continue
		}
		source, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			return nil, err
		}
		for _, found := range testFunction.FindAllSubmatch(source, -1) {
			if name := string(found[1]); name != "TestMain" {
				tests = append(tests, name)
			}
		}
	}
	return tests, nil
}
