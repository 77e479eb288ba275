package operate

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
)

// NewSidecar returns the command `sidecar`.
func NewSidecar(g *cli.Globals) *cobra.Command {
	var req deploys.SidecarRequest
	var file, timeout string
	c := &cobra.Command{
		Use: "sidecar JOB", Short: "Print or replace the settings of a handler, without its module",
		Args: cobra.ExactArgs(1), ValidArgsFunction: completeJob(g),
		Long: "Print the sidecar of the version that serves. With --set or --plan, deploy that version's module again with other\n" +
			"settings, and wait until it serves. That makes a version, so a rollback brings the earlier sidecar back.",
		Example: "  guesthand sidecar acme-sync > acme-sync.toml\n  guesthand sidecar acme-sync --set acme-sync.toml",
		RunE: func(c *cobra.Command, args []string) (err error) {
			if c.Flags().Changed("set") {
				if req.Sidecar, err = readSidecar(g, file); err != nil {
					return cli.Fail(cli.ExitUsage, "", err)
				}
			}
			return withRollout(c.Context(), g, args[0], timeout, func(ctx context.Context, r *rollout) error {
				if req.Sidecar == nil && !c.Flags().Changed("plan") && req.Label == "" {
					return r.printSidecar(ctx, g, c.OutOrStdout())
				}
				change, err := r.client.Shipping().ChangeSidecar(ctx, r.job, req)
				if err != nil {
					return r.explain(ctx, err)
				}
				r.warn(change)
				return r.report(ctx, g, c.OutOrStdout(), r.awaitHosts(ctx, change.Version))
			})
		},
	}
	c.Flags().StringVar(&file, "set", "", "the `file` with the new settings")
	c.Flags().StringVar(&req.Plan, "plan", "", "move the handler to the plan with this `name`")
	c.Flags().StringVar(&req.Label, "label", "", "a `text` that names the new version")
	c.Flags().StringVar(&timeout, "timeout", changeTimeout, "the longest `duration` to wait")
	return c
}

func readSidecar(g *cli.Globals, file string) (*string, error) {
	if isConfiguration(g, file) {
		return nil, fmt.Errorf("%s is a host's configuration; a sidecar has only the settings of one handler", file)
	}
	text, err := sidecarLimit.Read(file)
	if err != nil {
		return nil, err
	}
	if text, err = saved.Lines(text); err != nil {
		return nil, fmt.Errorf("%s %w", file, err)
	}
	return new(string(text)), nil
}

func (r *rollout) printSidecar(ctx context.Context, g *cli.Globals, out io.Writer) error {
	found, err := r.client.Shipping().Sidecar(ctx, r.job)
	if err != nil {
		return r.explain(ctx, err)
	}
	if g.JSON {
		return cli.JSONLine(out, found)
	}
	if f, isFile := out.(*os.File); isFile && term.IsTerminal(int(f.Fd())) { // a file must get the very text
		found.Sidecar = cli.PrintableLines(strings.ReplaceAll(found.Sidecar, "\r\n", "\n"))
	}
	_, err = io.WriteString(out, found.Sidecar)
	return err
}
