// Command compute prints the table of computing in docs/reference/benchmarks.md. Run it from the root of the tree, with
// `.make/bench compute`. Arguments choose languages and jobs, such as `python sha256 gzip`.
package main

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
)

var allJobs = []string{"json", "template", "regexp", "image", "gzip", "sha256", "signature"}

type language struct {
	name   string
	jobs   []string
	mean   []string // the jobs that the guest computes itself
	target string
	build  func(*workshop) (commands, error)
}

var languages = []language{
	{"Go", allJobs, append(allJobs[:5:5], "signature"), " (target: 1.9)", (*workshop).golang},
	{"TypeScript", allJobs, allJobs[:4], " (target: 1.12)", (*workshop).typescript},
	{"Python", allJobs[:6], allJobs[:4], " (target: 1.12)", (*workshop).python},
	{"Rust", []string{"template", "image"}, []string{"template", "image"}, "", (*workshop).rust},
}

// The ways to run a job. commands has a command line for each, or nil if its program is not installed.
const (
	current = iota
	released
	native
	onNode
	ways
)

type commands [ways][]string

const maxRounds = 21

const heading = `
## Computing

Each figure is the CPU time for one job, as the median of up to %d rounds. *Native* runs the same source in Go, Node,
CPython or Rust. *V8* runs the same module in Node, without deadlines or fresh memory, if the module can run there. All
three must produce the same checksum. The means are geometric, and leave out the jobs that the host computes for a handler.

The first three jobs work on 100 order items. In Go, *image* encodes and decodes a JPEG of 128 by 128 pixels. In the other
languages, it scales such a picture to half its size. *gzip* compresses and decompresses 1 MiB, and *sha256* hashes 1 MiB.
*signature* parses a private RSA key of 2048 bits and signs with it. Python and Rust use only their standard libraries.

| language | job | time | last release | gain | native | ratio | V8 | ratio |
| --- | --- | --- | --- | --- | --- | --- | --- | --- |
`

func main() {
	log.SetFlags(0)
	if err := run(os.Args[1:]); err != nil {
		log.Fatal("compute: ", err)
	}
}

func run(args []string) error {
	if runtime.GOOS != "linux" {
		return errors.New("only Linux has the CPU clocks that are read here")
	}
	var names []string
	for _, l := range languages {
		names = append(names, strings.ToLower(l.name))
	}
	for _, arg := range args {
		if known := slices.Concat(names, allJobs); !slices.Contains(known, arg) {
			return fmt.Errorf("%q is none of %s", arg, strings.Join(known, ", "))
		}
	}
	chosen := func(name string, among []string) bool {
		return slices.Contains(args, name) ||
			!slices.ContainsFunc(args, func(a string) bool { return slices.Contains(among, a) })
	}
	key, err := newKey()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "compute")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	w, err := newWorkshop(dir)
	if err != nil {
		return err
	}
	fmt.Printf(heading, maxRounds)
	for i, l := range languages {
		l.jobs = slices.DeleteFunc(slices.Clone(l.jobs), func(job string) bool { return !chosen(job, allJobs) })
		if !chosen(names[i], names) || len(l.jobs) == 0 {
			continue
		}
		if err := l.print(w, key); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
	}
	return nil
}

func newKey() (string, error) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return "", err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return base64.StdEncoding.EncodeToString(der), err
}

// print measures the jobs of a language and prints its rows.
func (l language) print(w *workshop, key string) (err error) {
	lines, err := l.build(w)
	if err != nil || lines[current] == nil {
		return err
	}
	var runners [ways]*runner
	for way, line := range lines {
		if line == nil {
			continue
		}
		runners[way], err = start(line)
		if err != nil && way == onNode { // Node lacks most of the host's functions
			log.Printf("V8 is left out: %v", err)
			continue
		}
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, runners[way].stop()) }()
	}
	var counted []row
	for _, job := range l.jobs {
		t, err := measure(runners, job, key)
		if err != nil {
			return fmt.Errorf("%s: %w", job, err)
		}
		r := row{t[current].median(), t[released].median(), t[released].over(t[current]),
			t[native].median(), t[current].over(t[native]), t[onNode].median(), t[current].over(t[onNode])}
		r.print(l.name, job)
		if slices.Contains(l.mean, job) {
			counted = append(counted, r)
		}
	}
	if len(counted) == len(l.mean) {
		geometricMean(counted).print(l.name, "**mean**"+l.target)
	}
	return nil
}

// row has the figures of the table's columns. 0 stands for none.
type row [7]float64

func geometricMean(rows []row) (mean row) {
	for i := range mean {
		mean[i] = 1
		for _, r := range rows {
			mean[i] *= math.Pow(r[i], 1/float64(len(rows)))
		}
	}
	return mean
}

func (r row) print(language, job string) {
	fmt.Printf("| %s | %s |", language, job)
	for i, format := range []string{" %.0f us", " %.0f us", " %.2f", " %.0f us", " %.1f", " %.0f us", " %.2f"} {
		if r[i] > 0 {
			fmt.Printf(format, r[i])
		}
		fmt.Print(" |")
	}
	fmt.Println()
}
