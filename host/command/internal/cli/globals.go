// Package cli has what all commands share: the global flags, the table of drivers, the connection to a host, exit
// statuses and output.
package cli

import (
	"errors"
	"os"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
)

// Globals are the flags that every command accepts.
type Globals struct {
	Config string
	JSON   bool
	Host   string
	// Version is the version of this build.
	Version string
	// Drivers are the drivers that the main package has added to the standard ones.
	Drivers []*drivers.Kind
	// TokenDirs are the directories whose .env may have the token for host. Only dev sets them.
	TokenDirs []string
	// Service, if set, carries out the commands. Tests set it, so that a wait does not start a process for each look.
	Service host.Service
}

// find returns the name of the configuration file. The program of the Debian package falls back on that package's. No
// other copy does, so that an experiment does not reach the installed host by mistake.
func (g *Globals) find() (string, error) {
	file, err := config.Find(g.Config)
	if !errors.Is(err, config.ErrNoFile) || g.InProject() != g {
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

// Load reads the configuration file.
func (g *Globals) Load(envDirs ...string) (*config.Config, error) {
	file, err := g.find()
	if err != nil {
		return nil, Fail(ExitUsage, "name a file with -c FILE, or write one with: guesthand init", err)
	}
	c, err := config.Load(file, g.Kinds(), envDirs...)
	if err != nil {
		var bad *config.Error
		if errors.As(err, &bad) {
			return nil, err
		}
		return nil, Fail(ExitUsage, "", err)
	}
	return c, nil
}

// InProject returns g with the configuration in the parent directory, if none is named and there is none here. A
// project is usually a folder beside config.toml.
func (g *Globals) InProject() *Globals {
	const parent = "../config.toml"
	if _, err := config.Find(g.Config); !errors.Is(err, config.ErrNoFile) {
		return g
	}
	if _, err := os.Stat(parent); err != nil {
		return g
	}
	found := *g
	found.Config = parent
	return &found
}

// LoadIfThere reads the configuration for a command that runs a module itself. It returns nil if there is none, because
// such commands work without one. Secrets can also be in the project's .env.
func (g *Globals) LoadIfThere() (*config.Config, error) {
	g = g.InProject()
	if _, err := config.Find(g.Config); errors.Is(err, config.ErrNoFile) {
		return nil, nil
	}
	return g.Load(".")
}
