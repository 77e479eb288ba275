// Command guesthand runs queue handlers that are WebAssembly modules. Its subcommands also send
// messages, show what happened to them, and manage dead letters.
//
// Data goes to standard output, everything else to standard error. The exit status is 0 for success,
// 1 if something is wrong with what the user asked about, 2 for a wrong command line or configuration,
// and 3 if a broker or host cannot be reached. run exits with 78 if the configuration is wrong.
package main

import "github.com/guesthand/guesthand/host/command"

// version takes the place of the release's number, if a build sets it with -ldflags "-X main.version=...".
var version string

func main() { command.Main(command.Options{Version: version}) }
