package command

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// buildVersion returns the tag of `make build`, the module's version, the commit, or "dev": the first one that is
// known.
func buildVersion(version string) string {
	if version != "" {
		return version
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "dev"
	}
	return versionOf(info)
}

func versionOf(info *debug.BuildInfo) string {
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	commit := settings["vcs.revision"]
	switch {
	case commit == "":
		return "dev"
	case settings["vcs.modified"] == "true":
		return "dev-" + commit[:min(12, len(commit))] + "-dirty"
	}
	return "dev-" + commit[:min(12, len(commit))]
}

func newVersion(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return printVersion(c.OutOrStdout(), g) },
	}
}

func printVersion(w io.Writer, g *cli.Globals) error {
	engine := dependency("github.com/tetratelabs/wazero")
	if g.JSON {
		return cli.JSONLine(w, map[string]string{"version": g.Version, "go": runtime.Version(),
			"wazero": engine, "os": runtime.GOOS, "arch": runtime.GOARCH})
	}
	_, err := fmt.Fprintf(w, "guesthand %s (%s, wazero %s, %s/%s)\n", g.Version, runtime.Version(), engine,
		runtime.GOOS, runtime.GOARCH)
	return err
}

// dependency returns the version of a module in this build.
func dependency(path string) string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	for _, d := range info.Deps {
		if d.Path == path {
			return d.Version
		}
	}
	return "unknown"
}
