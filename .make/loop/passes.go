package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// keepPasses is the age at which a pass is deleted.
const keepPasses = 30 * 24 * time.Hour

// passes remembers what has passed on this machine: the checks, and each package of each part. A pass is an empty file, named
// after all that the result depends on: the files in its view, the toolchains, the settings, and the servers and libraries. Its
// methods may be called concurrently.
type passes struct {
	dir     string
	again   bool
	out     io.Writer
	tree    tree // when the run began
	inputs  *inputs
	machine string // what describeMachine has printed

	mu     sync.Mutex
	reused []string // a line for each part with a pass that was used
}

// openPasses returns an error if the run may neither use nor leave a pass.
func openPasses(ctx context.Context, dir string, o options, out io.Writer) (p *passes, err error) {
	if o.run != "" || len(o.goFlags) > 0 {
		return nil, errors.New("-run and the flags of go test change what a part tests")
	}
	p = &passes{dir: dir, again: o.again, out: out}
	if p.tree, err = readTree(ctx); err != nil {
		return nil, err
	}
	if len(p.tree.uncommitted) > 0 {
		return nil, fmt.Errorf("the tree has changes that are not committed, such as %s", p.tree.uncommitted[0])
	}
	if p.inputs, err = findInputs(p.tree); err != nil {
		return nil, err
	}
	if ignored := p.inputs.usableIgnored(p.tree); len(ignored) > 0 {
		return nil, fmt.Errorf("the tree has files that Git ignores but that a build could use, such as %s", ignored[0])
	}
	machine, err := output(command(ctx, "bash", append([]string{"-c", describeMachine, "bash"}, programs...)...))
	if err = errors.Join(err, p.dropOld()); err != nil {
		return nil, err
	}
	p.machine = string(machine)
	return p, nil
}

// programs are what tests and checks run besides Go.
var programs = strings.Fields("make git cc node npm python3 python3.13 rustc cargo clang clang-19 wat2wasm zig tinygo asc ruff mypy")

// describeMachine prints the machine, the user, and the versions of the programs in its arguments. A missing program counts too.
const describeMachine = `uname -nsrm; cat /etc/machine-id 2>&1; id -u; getconf _NPROCESSORS_ONLN; go version
go env | grep -Ev '^(GOMOD|GOGCCFLAGS|GOWORK)='
for program; do
	command -v $program && { $program --version || $program version; } 2>&1 | head -n 1
done; true`

// pass is the pass of the checks, or of one package in a part. It need not exist.
type pass struct {
	name string
	file string
	sees view
}

// passFor returns the pass of a folder in a part. env is the part's environment. The table of parts is in every view, so the
// part's flags and its choice of tests count too.
func (p *passes) passFor(part, folder string, sees view, env []string) pass {
	key := sha256.New()
	fmt.Fprintf(key, "%q %q %q\n", folder, p.machine, settings(env))
	for _, file := range p.inputs.files {
		if sees(file) {
			fmt.Fprint(key, file, "\x00", p.tree.files[file].content, "\x00")
		}
	}
	return pass{strings.TrimSpace(part + " " + folder), filepath.Join(p.dir, fmt.Sprintf("%s-%x", part, key.Sum(nil))), sees}
}

// use reports whether a pass saves its run. With -again it deletes the pass, so that a failure or an interruption leaves none.
func (p *passes) use(one pass) bool {
	var err error
	if p.again {
		err = os.Remove(one.file)
	} else {
		_, err = os.Stat(one.file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintf(p.out, "== could not renew the pass of %s: %v\n", one.name, err)
	}
	return err == nil && !p.again
}

// tellReused adds a line to the ending.
func (p *passes) tellReused(what string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reused = append(p.reused, "reused: "+what+" passed before with the same files; .ci/run -again repeats that")
}

// record makes the passes in whose view no file was touched during the run. It also works after an interruption.
func (p *passes) record(ctx context.Context, earned ...pass) {
	if len(earned) == 0 {
		return
	}
	now, err := readTree(context.WithoutCancel(ctx))
	if err = errors.Join(err, os.MkdirAll(p.dir, 0o700)); err != nil {
		fmt.Fprintf(p.out, "== could not record any pass: %v\n", err)
		return
	}
	touched := append(now.touchedSince(p.tree), p.inputs.usableIgnored(now)...)
	for _, one := range earned {
		if at := slices.IndexFunc(touched, one.sees); at >= 0 {
			err = fmt.Errorf("%s was changed during the run", touched[at])
		} else {
			err = os.WriteFile(one.file, nil, 0o600)
		}
		if err != nil {
			fmt.Fprintf(p.out, "== could not renew the pass of %s: %v\n", one.name, err)
		}
	}
}

func (p *passes) dropOld() error {
	files, err := os.ReadDir(p.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range files {
		if info, statErr := f.Info(); statErr == nil && time.Since(info.ModTime()) > keepPasses {
			err = errors.Join(err, os.RemoveAll(filepath.Join(p.dir, f.Name())))
		}
	}
	return err
}

// setting matches the variables that change what tests and checks do. Those of the go command are in describeMachine.
var setting = regexp.MustCompile(`^(GUESTHAND_\w+|CI|CC|TZ|GO(RACE|MAXPROCS|GC|MEMLIMIT)|NODE_OPTIONS|PYTHONPATH|RUSTFLAGS)=`)

// settings describes an environment. A variable may name a server, so the time of that file counts too.
func settings(env []string) string {
	var lines []string
	for _, variable := range env {
		if !setting.MatchString(variable) {
			continue
		}
		_, value, _ := strings.Cut(variable, "=")
		if info, err := os.Stat(value); err == nil && filepath.IsAbs(value) && !strings.HasPrefix(variable, "GUESTHAND_TEST_CACHE=") {
			variable += fmt.Sprint(" ", info.ModTime().UnixNano())
		}
		lines = append(lines, variable)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}
