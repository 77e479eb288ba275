// Package cli has what all commands share: the global flags, the table of drivers, the connection to a host, exit
// statuses and output.
package cli

import (
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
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
