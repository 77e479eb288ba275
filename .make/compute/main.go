// Command compute prints the table of computing in docs/benchmarks.md. Run it from the root of the tree, with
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

const rounds = 7

const heading = `
## Computing

Each figure is the CPU time for one job, the least of up to %d alternating rounds. All ways to run a job must give the
same checksum. *Native* is the same source in Go, Node, CPython or Rust. *V8* is the same module on Node's
WebAssembly, without deadlines or fresh memory. The means are geometric, and leave out the jobs that the host can take
over.

The first three jobs work on 100 order items. *image* encodes and decodes a JPEG of 128 by 128 pixels in Go, and
halves such a picture elsewhere. *gzip* packs and unpacks 1 MiB, and *sha256* hashes it. *signature* reads an RSA key
of 2048 bits and signs. Python and Rust do only the jobs that their standard libraries can do.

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
	fmt.Printf(heading, rounds)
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
		if runners[way], err = start(line); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, runners[way].stop()) }()
	}
	mean, counted := [ways]float64{1, 1, 1, 1}, 0
	for _, job := range l.jobs {
		t, err := measure(runners, job, key)
		if err != nil {
			return fmt.Errorf("%s: %w", job, err)
		}
		l.row(job, t)
		if slices.Contains(l.mean, job) {
			counted++
			for way := range mean {
				mean[way] *= math.Pow(t[way], 1/float64(len(l.mean)))
			}
		}
	}
	if counted == len(l.mean) {
		l.row("**mean**"+l.target, mean)
	}
	return nil
}

func (l language) row(job string, t [ways]float64) {
	fmt.Printf("| %s | %s | %.0f us |", l.name, job, t[current])
	for way := released; way < ways; way++ {
		switch {
		case t[way] == 0:
			fmt.Print(" | |")
		case way == released:
			fmt.Printf(" %.0f us | %.2f |", t[way], t[way]/t[current])
		default:
			fmt.Printf(" %.0f us | %.1f |", t[way], t[current]/t[way])
		}
	}
	fmt.Println()
}
