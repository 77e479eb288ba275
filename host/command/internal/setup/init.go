package setup

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
)

// smallConfig is also the configuration in the archives of a release.
//
//go:embed init.toml
var smallConfig []byte

// schemaFile is the JSON Schema beside a new configuration.
const schemaFile = "config.schema.json"

const afterInit = `Next, in that folder:
  guesthand new hello --lang python
  guesthand build hello/handler.py -o plugins/hello.wasm
  guesthand run
  guesthand send default hello --payload Ada --wait     # in another terminal
`

// NewInit returns the command `init`.
func NewInit(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use: "init [DIR]", Short: "Write a small configuration", Args: cobra.MaximumNArgs(1),
		Long: "Write config.toml with an embedded broker and one queue, and create the folder plugins beside it.\n" +
			"Also write " + schemaFile + ", from which editors know the settings; see guesthand schema.\n" +
			"-c names another file. An existing file is never changed.",
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 && g.Config != "" {
				return cli.Fail(cli.ExitUsage, "", errors.New("name a folder or a file with -c, not both"))
			}
			file := cmp.Or(g.Config, filepath.Join(filepath.Join(args...), "config.toml"))
			plugins := filepath.Join(filepath.Dir(file), "plugins")
			if _, err := os.Lstat(file); err == nil {
				return cli.Fail(cli.ExitUsage, "guesthand check tries it; for a new one, name another folder",
					fmt.Errorf("%s: %w", file, fs.ErrExist))
			}
			if err := os.MkdirAll(plugins, 0o755); err != nil {
				return err
			}
			if err := writeConfig(g, file); err != nil {
				return err
			}
			if g.JSON {
				return cli.JSONLine(c.OutOrStdout(), map[string]string{"config": file, "plugins": plugins})
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "Wrote %s. %s", cli.Printable(file), afterInit)
			return err
		},
	}
}

// writeConfig writes the small configuration, and the schema that its first line points editors to.
func writeConfig(g *cli.Globals, file string) error {
	schema, err := config.Schema(g.Kinds())
	if err != nil {
		return err
	}
	err = writeNew(filepath.Join(filepath.Dir(file), schemaFile), schema)
	if err != nil && !errors.Is(err, fs.ErrExist) { // several configurations in a folder share it
		return err
	}
	return writeNew(file, append([]byte("#:schema ./"+schemaFile+"\n"), smallConfig...))
}

// writeNew creates a file, and leaves none behind if it cannot write all of it.
func writeNew(name string, text []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}
