package setup

import (
	"encoding/json"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
)

// NewSchema returns the command `schema`.
func NewSchema(g *cli.Globals) *cobra.Command {
	var sidecar bool
	c := &cobra.Command{
		Use: "schema", Short: "Print a JSON Schema of the configuration, for editors", Args: cobra.NoArgs,
		Long: "Print a JSON Schema with every setting of config.toml, its type and its description. An editor with a TOML\n" +
			"language server, such as Taplo or Tombi, then completes settings and marks misspelt ones. Save the schema\n" +
			"beside the file, and make this the file's first line:\n\n" +
			"  #:schema ./" + schemaFile + "\n\n" +
			"guesthand init does both. Save the schema again after an upgrade. It does not replace guesthand check,\n" +
			"which also finds wrong values and settings that contradict each other.",
		Example: "  guesthand schema > " + schemaFile + "\n  guesthand schema --sidecar > sidecar.schema.json",
		RunE: func(c *cobra.Command, _ []string) error {
			text, err := config.Schema(g.Kinds())
			if sidecar {
				text, err = config.SidecarSchema()
			}
			if err != nil {
				return err
			}
			if g.JSON {
				return cli.JSONLine(c.OutOrStdout(), json.RawMessage(text))
			}
			_, err = c.OutOrStdout().Write(text)
			return err
		},
	}
	c.Flags().BoolVar(&sidecar, "sidecar", false, "print the schema of a sidecar, the file JOB.toml beside a module")
	return c
}
