package loopbacktest

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

const (
	headline = "FAIL: a test tried to leave loopback, and only the tests' barrier stopped it:"
	// exitRefused is a status that no test expects of a child.
	exitRefused = 99
)

// record notes an attempt for the end of the test run. If it cannot, it ends the process: a refusal that nobody sees
// would make a broken guard look like a working one.
func record(attempt string) {
	f, err := os.OpenFile(os.Getenv(Record), os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		_, err = fmt.Fprintln(f, attempt)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s\n\t%s\nThe process ends, since it cannot write to $%s: %v\n", headline, attempt, Record, err)
		os.Exit(exitRefused)
	}
}

// watched runs the tests, and then reads the record.
type watched struct{ m *testing.M }

// Run returns the exit status of the test run.
func (w watched) Run() int {
	if os.Getenv(Record) != "" {
		return w.m.Run() // a child; the parent reads the record
	}
	status, attempts, err := w.recorded()
	switch {
	case err != nil:
		fmt.Println("FAIL: the record of the tests' barrier:", err)
		return 1
	case len(attempts) > 0:
		fmt.Printf("%s\n\t%s", headline, strings.Join(attempts, "\t"))
		return 1
	}
	return status
}

// recorded runs the tests with a new record, and returns its distinct lines.
func (w watched) recorded() (status int, attempts []string, err error) {
	f, err := os.CreateTemp("", "guesthand-refused-")
	if err != nil {
		return 0, nil, err
	}
	defer func() { err = errors.Join(err, os.Remove(f.Name())) }()
	if err := errors.Join(f.Close(), os.Setenv(Record, f.Name())); err != nil {
		return 0, nil, err
	}
	status = w.m.Run()
	text, err := os.ReadFile(f.Name())
	return status, slices.Compact(slices.Sorted(strings.Lines(string(text)))), err
}
