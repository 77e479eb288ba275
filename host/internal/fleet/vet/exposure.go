package vet

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/base/perms"
	"github.com/guesthand/guesthand/host/internal/config"
)

// Exposed returns warnings about files that other users could replace. grants names what a handler is allowed.
func Exposed(c *config.Config, grants func(config.Handler) []string) (warnings []string) {
	dirs := []string{filepath.Join(c.Data, "cache")}
	for _, name := range slices.Sorted(maps.Keys(c.Brokers)) {
		if dir := c.Brokers[name].Dir(); dir != "" {
			dirs = append(dirs, dir)
		}
	}
	for _, dir := range dirs {
		above, who := perms.Replaceable(dir)
		text := fmt.Sprintf("%s can write to %s and so replace what the host keeps below it; "+
			"give the host a directory of its own, or: %s", who, above, hint.Command("chmod go-w", above))
		if who != "" && !slices.Contains(warnings, text) {
			warnings = append(warnings, text)
		}
	}
	for _, job := range slices.Sorted(maps.Keys(c.Handlers)) {
		if text := exposedGrants(c, c.Handlers[job], grants(c.Handlers[job])); text != "" {
			warnings = append(warnings, text)
		}
	}
	return warnings
}

// exposedGrants warns of a handler whose module can be replaced by a user who cannot edit the
// configuration: the new module gets what the old one was granted.
func exposedGrants(c *config.Config, h config.Handler, granted []string) string {
	if len(granted) == 0 || h.SHA256 != "" || c.File == "" {
		return ""
	}
	module := filepath.Join(c.Plugins, h.Job+".wasm")
	if who, path := otherWriter(c, module); who != "" {
		return fmt.Sprintf("[handlers.%s] grants %s to whatever is in %s, and %s can write to %s; "+
			"pin the module with sha256 = \"...\" (guesthand inspect prints it)",
			h.Job, strings.Join(granted, ", "), module, who, path)
	}
	return ""
}

// otherWriter returns who can put another file in a module's place without being able to edit the
// configuration, and the file or directory that lets them. If a file cannot be read, loading it reports that.
func otherWriter(c *config.Config, module string) (who, path string) {
	paths := []string{c.Plugins, module}
	for _, path := range []string{c.Plugins, module} {
		if above, _ := perms.Replaceable(path); above != "" {
			paths = append(paths, above)
		}
	}
	for _, path := range paths {
		if who, err := perms.OtherWriters(path, c.File); err == nil && who != "" {
			return who, path
		}
	}
	return "", ""
}
