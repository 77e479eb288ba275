package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// This file finds a module, and what goes with it: its sidecar and its label.

// Builder builds a handler's source for a command that gives it to a host.
type Builder interface {
	AddFlags(*cobra.Command)
	// HasFlags reports whether one of them is set.
	HasFlags() bool
	// Builds reports whether a file is source, by its name.
	Builds(file string) bool
	// Build returns a temporary file with the module.
	Build(c *cobra.Command, g *cli.Globals, file, job string) (module string, remove func(), err error)
	// Needs looks into the file of a module.
	Needs(ctx context.Context, module string) (Needs, error)
}

// UploadFlags are the flags that deploy and try share.
type UploadFlags struct {
	builder                 Builder
	sidecar, plan, customer string
	noSidecar               bool
	secrets                 secretFlags
}

// Add declares the flags.
func (f *UploadFlags) Add(c *cobra.Command, builder Builder) {
	flags := c.Flags()
	flags.StringVar(&f.sidecar, "sidecar", "", "the `file` with the module's settings (default m.toml beside m.wasm)")
	flags.BoolVar(&f.noSidecar, "no-sidecar", false, "send no settings, so that the job keeps the ones it has")
	flags.StringVar(&f.plan, "plan", "", "the `name` of the plan within which the handler runs")
	flags.StringVar(&f.customer, "customer", "", "the `name` of the customer that a plan's new handler belongs to (default the token's, or else the job's name)")
	f.secrets.add(c)
	f.builder = builder
	builder.AddFlags(c)
}

// Opened is an upload whose module is an open file.
type Opened struct {
	shipping.Upload
	SidecarFile string // "" if no sidecar is sent
	file        *os.File
	remove      func()
}

// Close closes the module, and removes it if it was built for the upload.
func (o Opened) Close() {
	o.file.Close() // only read from
	o.remove()
}

// Open returns the upload of a module, or of source, which it builds first. job is "" for the file's.
func (f UploadFlags) Open(c *cobra.Command, g *cli.Globals, job, file string) (o Opened, err error) {
	module := file
	if f.builder.Builds(file) {
		stem := strings.TrimSuffix(file, filepath.Ext(file))
		module = stem + ".wasm"
		if _, err := os.Lstat(stem + ".toml"); err != nil && job != "" { // a project of `guesthand new` has JOB.toml
			module = filepath.Join(filepath.Dir(file), filepath.Base(job)+".wasm")
		}
	}
	o = Opened{Upload: shipping.Upload{Job: cmp.Or(job, jobOfFile(module)), Plan: f.plan, Customer: f.customer}, remove: func() {}}
	for name, value := range map[string]string{"plan": f.plan, "customer": f.customer} {
		if value == "" && c.Flags().Changed(name) { // probably a variable that is not set
			return o, cli.Fail(cli.ExitUsage, "", fmt.Errorf("--%s is empty; name one, or leave the flag out", name))
		}
	}
	if o.Secrets, err = f.secrets.read(c.InOrStdin()); err == nil {
		o.SidecarFile, err = f.sidecarFile(c, g, module)
	}
	if err == nil && o.SidecarFile != "" {
		o.Sidecar, err = sidecarLimit.Read(o.SidecarFile)
	}
	if err != nil {
		return o, cli.Fail(cli.ExitUsage, "", err)
	}
	if module != file {
		if module, o.remove, err = f.builder.Build(c, g, file, o.Job); err != nil {
			return o, err
		}
	} else if f.builder.HasFlags() {
		return o, cli.Fail(cli.ExitUsage, "", fmt.Errorf("%s is not source, so the flags of a build have no effect; leave them out", file))
	}
	if o.file, err = bounded.Module.Open(module); err != nil {
		o.remove()
		return o, cli.Fail(cli.ExitUsage, "", err)
	}
	o.Module = o.file
	return o, nil
}

var sidecarLimit = bounded.Limit{Bytes: shipping.MaxSidecar, Of: "the settings of a deployed module"}

// sidecarFile returns the name of the sidecar that goes with a module, or "" if none does.
func (f UploadFlags) sidecarFile(c *cobra.Command, g *cli.Globals, module string) (string, error) {
	switch {
	case f.noSidecar && f.sidecar != "":
		return "", errors.New("--sidecar and --no-sidecar contradict each other; use one of them")
	case f.sidecar != "" && isConfiguration(g, f.sidecar):
		return "", fmt.Errorf("%s is a host's configuration; a sidecar has only the settings of one handler", f.sidecar)
	case f.noSidecar || f.sidecar != "":
		return f.sidecar, nil
	}
	file := strings.TrimSuffix(module, ".wasm") + ".toml"
	stat := os.Stat
	if c.Flags().Changed("root") { // in other people's source, a link could lead to a file of this machine
		stat = os.Lstat
	}
	info, err := stat(file)
	switch {
	case err == nil && info.Mode()&fs.ModeSymlink != 0:
		return "", fmt.Errorf("%s is a link; with --root, the sidecar must be a file", file)
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case err != nil:
		return "", err
	case !info.Mode().IsRegular() || isConfiguration(g, file):
		return "", nil
	}
	return file, nil
}

// isConfiguration reports whether a file is a host's configuration, which may contain secrets.
func isConfiguration(g *cli.Globals, file string) bool {
	if filepath.Base(file) == "config.toml" {
		return true
	}
	own, err := g.FindOwn()
	if err != nil { // the command has not found a configuration
		return false
	}
	a, errA := os.Stat(own)
	b, errB := os.Stat(file)
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// gitBudget is how long git may take to describe the commit.
const gitBudget = 5 * time.Second

// commitOf returns the git commit of a module's folder, or else of the working directory. It returns "" if git cannot tell.
func commitOf(ctx context.Context, module string) string {
	ctx, cancel := context.WithTimeout(ctx, gitBudget)
	defer cancel()
	for _, dir := range []string{filepath.Dir(module), "."} {
		commit, err := askGit(ctx, dir, "rev-parse", "--short", "HEAD")
		if err != nil {
			continue
		}
		changes, err := askGit(ctx, dir, "status", "--porcelain", "--untracked-files=no")
		switch {
		case err != nil: // the commit alone would claim that nothing has changed
			return ""
		case changes != "":
			return commit + "-dirty"
		}
		return commit
	}
	return ""
}

func askGit(ctx context.Context, dir string, args ...string) (string, error) {
	// With these options, git neither writes to the repository nor starts a file monitor.
	git := exec.CommandContext(ctx, "git", append([]string{"--no-optional-locks", "-c", "core.fsmonitor=false"}, args...)...)
	git.Dir = dir
	git.WaitDelay = time.Second
	out, err := git.Output()
	return strings.TrimSpace(string(out)), err
}
