package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/perms"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features"
)

// This file has the one rule by which commands find their configuration.

// FindOwn returns the name of the user's configuration file: the flag, else $GUESTHAND_CONFIG, else config.toml in the current
// folder or in the nearest one above. If there is none, the error is config.ErrNoFile.
func (g *Globals) FindOwn() (string, error) {
	file, err := config.Find(g.Config)
	if !errors.Is(err, config.ErrNoFile) {
		return file, err
	}
	if file := findAbove(config.OfHost, config.OfProject); file != "" {
		return file, nil
	}
	return "", fmt.Errorf("%w, and no folder above has one", err)
}

// findAbove returns the nearest configuration above the current folder that has one of these purposes, or "".
func findAbove(wanted ...config.Purpose) string {
	here, err := os.Getwd()
	if err != nil {
		return ""
	}
	dir, err := filepath.EvalSymlinks(here)
	if err != nil {
		return ""
	}
	linked := dir != here // ".." then means one folder to the system, and another one to filepath.Abs
	for up := ".."; dir != filepath.Dir(dir); up = filepath.Join(up, "..") {
		dir = filepath.Dir(dir)
		switch file := filepath.Join(dir, "config.toml"); {
		case !hasPurpose(file, wanted) || isPlanted(file):
		case linked:
			return file
		default:
			return filepath.Join(up, "config.toml")
		}
	}
	return ""
}

// hasPurpose tells guesthand's files from those of other programs with the same name.
func hasPurpose(file string, wanted []config.Purpose) bool {
	info, err := os.Stat(file)
	return err == nil && info.Mode().IsRegular() && slices.Contains(wanted, config.PurposeOf(file))
}

// isPlanted reports whether another user may have put a file into a folder such as /tmp. It could grant a handler the user's files.
func isPlanted(file string) bool {
	const everyoneWrites fs.FileMode = 0o002
	if info, err := os.Stat(filepath.Dir(file)); err == nil && info.Mode()&everyoneWrites == 0 {
		return false
	}
	who, err := perms.OtherWriters(file, ".")
	return who != "" || err != nil
}

// namesConfig reports whether the flag or the environment names the configuration.
func (g *Globals) namesConfig() bool { return g.Config != "" || os.Getenv(config.EnvFile) != "" }

// find is FindOwn for a command that needs a host's configuration. It looks past a project's, and returns that only if there is no
// other. The program of the Debian package falls back on that package's. No other copy does, so that an experiment does not reach the
// installed host by mistake.
func (g *Globals) find() (string, error) {
	own, err := g.FindOwn()
	if g.namesConfig() || (err == nil && config.PurposeOf(own) != config.OfProject) {
		return own, err
	}
	if file := findAbove(config.OfHost); file != "" {
		return file, nil
	}
	program, _ := os.Executable() // "" if it is not known
	if root, installed := strings.CutSuffix(program, "/usr/bin/guesthand"); installed {
		file := root + "/etc/guesthand/config.toml"
		if _, missing := os.Stat(file); !errors.Is(missing, os.ErrNotExist) {
			return file, nil
		}
	}
	return own, err
}

// RefuseProject returns an error if a command that needs a host finds only a project's configuration.
func (g *Globals) RefuseProject() error {
	if file, err := g.find(); err == nil && config.PurposeOf(file) == config.OfProject {
		return Fail(ExitUsage, "set "+EnvURL+", or name the host with "+HostExample,
			fmt.Errorf("%s has only the settings of handlers, and no broker", file))
	}
	return nil
}

// ProjectFile returns the name of the project's configuration, which need not exist yet. It refuses to replace or to hide another one.
func (g *Globals) ProjectFile() (string, error) {
	file, err := g.FindOwn()
	switch {
	case errors.Is(err, config.ErrNoFile):
		return "config.toml", nil
	case err != nil && g.Config != "" && filepath.Base(g.Config) != "config.toml": // no command finds such a file by itself
		file, g.Config = g.Config, "" // so it cannot name the host either
		return file, nil
	case err != nil:
		return "", Fail(ExitUsage, "run the command in the project's folder", err)
	}
	switch config.PurposeOf(file) {
	case config.OfHost:
		return "", Fail(ExitUsage, "if that is only a copy for tests, delete it first", fmt.Errorf("%s has a broker, and tests here use that file", file))
	case config.OfOthers:
		return "", Fail(ExitUsage, "name another file with -c FILE", fmt.Errorf("%s has more than the settings of handlers, so it stays as it is", file))
	}
	return file, nil
}

// DataDir returns the configured data directory, or "" unless a configuration names one.
func (g *Globals) DataDir() string {
	file, err := g.find()
	if err != nil || config.PurposeOf(file) == config.OfProject {
		return ""
	}
	data, err := config.DataDir(file)
	if err != nil {
		return ""
	}
	return data
}

// Load reads the configuration file with all its secrets.
func (g *Globals) Load(envDirs ...string) (*config.Config, error) {
	return load(g.find, func(file string) (*config.Config, error) {
		return config.Load(file, g.Kinds(), features.All.Settings(), envDirs...)
	})
}

// LoadOffline reads the configuration file without its secrets.
func (g *Globals) LoadOffline(envDirs ...string) (*config.Config, error) {
	return load(g.find, func(file string) (*config.Config, error) {
		return config.LoadOffline(file, g.Kinds(), features.All.Settings(), envDirs...)
	})
}

// LoadIfThere is LoadOffline for a command that works on a module itself. It returns nil if the user has no configuration, because
// such commands work without one, or with a project's. The secrets that Config.ForHandler then reads can also be in the project's .env.
func (g *Globals) LoadIfThere() (*config.Config, error) {
	if _, err := g.FindOwn(); errors.Is(err, config.ErrNoFile) {
		return nil, nil
	}
	return load(g.FindOwn, func(file string) (*config.Config, error) {
		return config.LoadForAuthor(file, g.Kinds(), features.All.Settings(), ".")
	})
}

func load(find func() (string, error), read func(file string) (*config.Config, error)) (*config.Config, error) {
	file, err := find()
	if err != nil {
		return nil, Fail(ExitUsage, "name a file with -c FILE, or write one with: guesthand init", err)
	}
	c, err := read(file)
	if _, bad := errors.AsType[*config.Error](err); err != nil && !bad {
		return nil, Fail(ExitUsage, "", err)
	}
	return c, err
}
