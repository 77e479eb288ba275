package operate

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// NewRollback returns the command `rollback`.
func NewRollback(g *cli.Globals) *cobra.Command {
	var timeout string
	var version shipping.Name
	c := &cobra.Command{
		Use: "rollback JOB [VERSION]", Short: "Serve an earlier version of a job's handler",
		Args: cobra.RangeArgs(1, 2), ValidArgsFunction: completeJob(g),
		Long: "Serve an earlier version of a job's handler, and wait until all hosts do. VERSION is a number, a label, or the\n" +
			"beginning of a digest from `guesthand versions`. If it fits several versions, use --number or --label instead.\n" +
			"Without a version, the command ends a running canary, or else returns to the version that served before.\n" +
			"So a second rollback undoes the first.",
		Example: "  guesthand rollback resize\n  guesthand rollback resize 12\n  guesthand rollback resize --label 4711",
		RunE: func(c *cobra.Command, args []string) error {
			named := len(args) - 1
			if named == 1 {
				version.Any = args[1]
			}
			for _, flag := range []string{"number", "label"} {
				if c.Flags().Changed(flag) {
					named++
				}
			}
			switch {
			case named > 1:
				return cli.Fail(cli.ExitUsage, "", errors.New("name the version only once: as VERSION, with --number, or with --label"))
			case c.Flags().Changed("number") && version.Number < 1:
				return cli.Fail(cli.ExitUsage, "", errors.New("--number is at least 1; guesthand versions lists the numbers"))
			case named == 1 && version == shipping.Name{}: // probably a variable that is not set
				return cli.Fail(cli.ExitUsage, "", errors.New("the version is empty; name one, or leave it out"))
			}
			return withRollout(c.Context(), g, args[0], timeout, func(ctx context.Context, r *rollout) error {
				change, err := r.client.Shipping().Rollback(ctx, r.job, version)
				if err != nil {
					return r.explain(ctx, err)
				}
				err = r.awaitHosts(ctx, change.Version)
				for _, line := range sleepers(r.seen) {
					r.note("%s", line)
				}
				return r.report(ctx, g, c.OutOrStdout(), err)
			})
		},
	}
	c.Flags().IntVar(&version.Number, "number", 0, "the version with this `number`")
	c.Flags().StringVar(&version.Label, "label", "", "the version with this `label`")
	c.Flags().StringVar(&timeout, "timeout", changeTimeout, "the longest `duration` to wait")
	return c
}
