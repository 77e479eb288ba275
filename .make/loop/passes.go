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

// passes remembers which parts have passed on this machine. A pass is an empty file, named after all that the part's result
// depends on: the Git tree, the toolchains, the settings, and the servers and libraries. Its methods may be called concurrently.
type passes struct {
	dir     string
	again   bool
	out     io.Writer
	tree    tree   // when the run began. If it is not clean, no pass is used or made.
	machine string // what describeMachine has printed

	mu     sync.Mutex
	reused []string // a line for each pass that was used
}

func openPasses(ctx context.Context, dir string, again bool, out io.Writer) *passes {
	p := &passes{dir: dir, again: again, out: out}
	machine, err := output(command(ctx, "bash", "-c", describeMachine))
	if err == nil {
		p.machine = string(machine)
		err = p.dropOld()
	}
	if err == nil {
		p.tree, err = cleanTree(ctx)
	}
	if err != nil {
		fmt.Fprintf(out, "== every part runs, and none leaves a pass: %v\n", err)
	}
	return p
}

// describeMachine prints the machine, the user, and the versions of the programs that tests and checks run. A missing program
// counts too.
const describeMachine = `uname -nsrm; cat /etc/machine-id 2>&1; id -u; getconf _NPROCESSORS_ONLN; go version
go env | grep -Ev '^(GOMOD|GOGCCFLAGS|GOWORK)='
for program in make git cc node npm python3 python3.13 rustc cargo clang clang-19 wat2wasm zig tinygo asc ruff mypy; do
	command -v $program && { $program --version || $program version; } 2>&1 | head -n 1
done; true`

// unlessPassed calls run unless a part has a pass, and records one if run returns true. env is the part's environment.
func (p *passes) unlessPassed(ctx context.Context, part string, env []string, run func() bool) {
	if p.tree == (tree{}) {
		run()
		return
	}
	file := filepath.Join(p.dir, fmt.Sprintf("%s-%x", part, sha256.Sum256([]byte(p.tree.id+p.machine+settings(env)))))
	if info, err := os.Stat(file); err == nil && !p.again {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.reused = append(p.reused, fmt.Sprintf("reused: %s passed at %s for the tree %.8s; .ci/run -again repeats it",
			part, info.ModTime().Format(time.DateTime), p.tree.id))
		return
	}
	err := os.Remove(file) // so that a failure or an interruption leaves no pass
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if run() {
		err = p.record(ctx, file)
	}
	if err != nil {
		fmt.Fprintf(p.out, "== could not renew the pass of %s: %v\n", part, err)
	}
}

func (p *passes) record(ctx context.Context, file string) error {
	now, err := cleanTree(ctx)
	if err != nil {
		return err
	}
	if now != p.tree {
		return errors.New("files were changed during the run")
	}
	return errors.Join(os.MkdirAll(p.dir, 0o700), os.WriteFile(file, nil, 0o600))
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

// tree is the state of a clean working tree.
type tree struct {
	id    string            // Git's name for its content
	times [sha256.Size]byte // of its files, which show an edit that was taken back
}

// cleanTree returns an error if the working tree differs from its commit.
func cleanTree(ctx context.Context) (tree, error) {
	status, statusErr := output(command(ctx, "git", "status", "--porcelain", "--untracked-files=all"))
	id, idErr := output(command(ctx, "git", "rev-parse", "HEAD^{tree}"))
	files, filesErr := output(command(ctx, "git", "ls-files", "-z", "-v"))
	if err := errors.Join(statusErr, idErr, filesErr); err != nil {
		return tree{}, err
	}
	if first, _, _ := strings.Cut(string(status), "\n"); first != "" {
		return tree{}, fmt.Errorf("the tree has changes that are not committed, such as %s", strings.TrimSpace(first))
	}
	var times []byte
	for entry := range strings.SplitSeq(strings.TrimSuffix(string(files), "\x00"), "\x00") {
		file, watched := strings.CutPrefix(entry, "H ")
		if !watched {
			return tree{}, fmt.Errorf("git is told to ignore changes to %s", entry[2:])
		}
		info, err := os.Lstat(file)
		if err != nil {
			return tree{}, err
		}
		times = fmt.Appendln(times, info.ModTime().UnixNano())
	}
	return tree{id: strings.TrimSpace(string(id)), times: sha256.Sum256(times)}, nil
}
