package operate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/shipping"
)

// This file finds what goes with a deployed module: its sidecar and its label.

var sidecarLimit = bounded.Limit{Bytes: shipping.MaxSidecar, Of: "the settings of a deployed module"}

// sidecarFile returns the name of the sidecar that goes with a module, or "" if none does.
func (f deployFlags) sidecarFile(g *cli.Globals, module string) (string, error) {
	switch {
	case f.noSidecar && f.sidecar != "":
		return "", errors.New("--sidecar and --no-sidecar contradict each other; use one of them")
	case f.sidecar != "" && isConfiguration(g, f.sidecar):
		return "", fmt.Errorf("%s is a host's configuration; a sidecar has only the settings of one handler", f.sidecar)
	case f.noSidecar || f.sidecar != "":
		return f.sidecar, nil
	}
	file := strings.TrimSuffix(module, ".wasm") + ".toml"
	info, err := os.Stat(file)
	switch {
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
