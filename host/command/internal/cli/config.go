package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/perms"
	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// This file has the one rule by which commands find their configuration.

// FindOwn returns the name of the user's configuration file: the flag, else $GUESTHAND_CONFIG, else config.toml in the current
// folder or in the nearest one above. If there is none, the error is config.ErrNoFile.
func (g *Globals) FindOwn() (string, error) {
	file, err := config.Find(g.Config)
	if !errors.Is(err, config.ErrNoFile) {
		return file, err
	}
	if file := findAbove(); file != "" {
		return file, nil
	}
	return "", fmt.Errorf("%w, and no folder above has one", err)
}

// findAbove returns the nearest configuration above the current folder, or "".
func findAbove() string {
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
		case !isConfiguration(file) || isPlanted(file):
		case linked:
			return file
		default:
			return filepath.Join(up, "config.toml")
		}
	}
	return ""
}

// isConfiguration tells guesthand's files from those of other programs with the same name. A file that cannot be read counts, so
// that the command reports the reason.
func isConfiguration(file string) bool {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return false
	}
	text, err := bounded.Text.Lines(file)
	return bytes.Contains(text, []byte("brokers")) || (err != nil && !errors.Is(err, saved.ErrNotUTF8))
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

// find is FindOwn for a command that needs a configuration. The program of the Debian package then falls back on that package's. No
// other copy does, so that an experiment does not reach the installed host by mistake.
func (g *Globals) find() (string, error) {
	file, err := g.FindOwn()
	if !errors.Is(err, config.ErrNoFile) {
		return file, err
	}
	program, _ := os.Executable() // "" if it is not known
	if root, installed := strings.CutSuffix(program, "/usr/bin/guesthand"); installed {
		file = root + "/etc/guesthand/config.toml"
		if _, missing := os.Stat(file); !errors.Is(missing, os.ErrNotExist) {
			return file, nil
		}
	}
	return "", err
}

// DataDir returns the configured data directory, or "" unless a configuration names one.
func (g *Globals) DataDir() string {
	file, err := g.find()
	if err != nil {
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
	return g.load(func(file string) (*config.Config, error) { return config.Load(file, g.Kinds(), envDirs...) })
}

// LoadOffline reads the configuration file without its secrets.
func (g *Globals) LoadOffline(envDirs ...string) (*config.Config, error) {
	return g.load(func(file string) (*config.Config, error) { return config.LoadOffline(file, g.Kinds(), envDirs...) })
}

// LoadIfThere is LoadOffline for a command that works on a module itself. It returns nil if the user has no configuration, because
// such commands work without one. The secrets that Config.ForHandler then reads can also be in the project's .env.
func (g *Globals) LoadIfThere() (*config.Config, error) {
	if _, err := g.FindOwn(); errors.Is(err, config.ErrNoFile) {
		return nil, nil
	}
	return g.LoadOffline(".")
}

func (g *Globals) load(read func(file string) (*config.Config, error)) (*config.Config, error) {
	file, err := g.find()
	if err != nil {
		return nil, Fail(ExitUsage, "name a file with -c FILE, or write one with: guesthand init", err)
	}
	c, err := read(file)
	if _, bad := errors.AsType[*config.Error](err); err != nil && !bad {
		return nil, Fail(ExitUsage, "", err)
	}
	return c, err
}
