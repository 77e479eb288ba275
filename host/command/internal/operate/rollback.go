package operate

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// NewRollback returns the command `rollback`.
func NewRollback(g *cli.Globals) *cobra.Command {
	var timeout string
	c := &cobra.Command{
		Use: "rollback JOB [VERSION]", Short: "Serve an earlier version of a job's handler",
		Args: cobra.RangeArgs(1, 2), ValidArgsFunction: completeJob(g),
		Long: "Serve an earlier version of a job's handler, and wait until all hosts do. VERSION is a number, a label, or the\n" +
			"beginning of a digest from `guesthand versions`. Without it, the command ends a running canary, or else returns\n" +
			"to the version that served before. So a second rollback undoes the first.",
		Example: "  guesthand rollback resize\n  guesthand rollback resize 12",
		RunE: func(c *cobra.Command, args []string) error {
			version := ""
			if len(args) == 2 {
				version = args[1]
				if version == "" { // probably a variable that is not set
					return cli.Fail(cli.ExitUsage, "", errors.New("the version is empty; name one, or leave it out"))
				}
			}
			return withRollout(c.Context(), g, args[0], timeout, func(ctx context.Context, r *rollout) error {
				change, err := r.client.Shipping().Rollback(ctx, r.job, version)
				if err != nil {
					return r.explain(ctx, err)
				}
				return r.report(ctx, g, c.OutOrStdout(), r.awaitHosts(ctx, change.Version))
			})
		},
	}
	c.Flags().StringVar(&timeout, "timeout", changeTimeout, "the longest `duration` to wait")
	return c
}
