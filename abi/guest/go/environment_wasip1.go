//go:build wasip1

package guesthand

import (
	"os"
	"strings"
)

// withheld names the secrets that the environment still lacks, with a NUL after each. Go reads its environment only
// while it starts, when the host usually gives no secrets.
var withheld = text("start.withheld")

// completeEnvironment adds those secrets. They replace defaults that the program has set in their absence.
func completeEnvironment() error {
	for withheld != "" {
		var name string
		name, withheld, _ = strings.Cut(withheld, "\x00")
		if err := os.Setenv(name, Secret(name)); err != nil {
			return err
		}
	}
	return nil
}
