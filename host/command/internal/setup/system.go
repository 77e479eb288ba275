package setup

import (
	"runtime"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/fleet/vet"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// checkSystem names what would slow a host down that runs where this command does, and under the same limits.
func checkSystem(c *config.Config) (fs []Finding) {
	if why := vet.TightLimit(c); why != "" {
		fs = append(fs, Finding{"system", "limits", "warning", why})
	}
	if why := engine.SlowMemory(); why != "" {
		level := "ok" // other systems have no faster way
		if runtime.GOOS == "linux" {
			level = "warning"
		}
		fs = append(fs, Finding{"system", "memory", level, why})
	}
	return fs
}
