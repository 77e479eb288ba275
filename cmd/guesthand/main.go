// Command guesthand runs queue handlers that are WebAssembly modules. Its subcommands also send
// messages, show what happened to them, and manage dead letters.
//
// Data goes to standard output, everything else to standard error. The exit status is 0 for success,
// 1 if something is wrong with what the user asked about, 2 for a wrong command line or configuration,
// and 3 if a broker or host cannot be reached. run exits with 78 if the configuration is wrong.
package main

import (
	"os"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/program"
)

// version is the tag of this build, which `make build` sets.
var version string

func main() { os.Exit(program.Run(version)) }
