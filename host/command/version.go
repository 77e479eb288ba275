package command

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// ownModule is the path of this module.
const ownModule = "github.com/guesthand/guesthand"

// buildVersion returns version, unless that is "".
func buildVersion(version string) string {
	if version != "" {
		return version
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return cli.Release
	}
	return versionOf(info)
}

// versionOf returns the version of another program's module, or else the number of the release with the commit, if Go knows that.
func versionOf(info *debug.BuildInfo) string {
	if v := info.Main.Version; info.Main.Path != ownModule && v != "" && v != "(devel)" {
		return v
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	commit := settings["vcs.revision"]
	if commit == "" {
		return cli.Release
	}
	version := cli.Release + "+" + commit[:min(8, len(commit))]
	if settings["vcs.modified"] == "true" {
		return version + ".dirty"
	}
	return version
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
