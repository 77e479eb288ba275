package operate

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// NewRemove returns the command `remove`.
func NewRemove(g *cli.Globals) *cobra.Command {
	var how shipping.Removal
	var timeout string
	c := &cobra.Command{
		Use: "remove JOB", Short: "Remove a job's handler with its versions",
		Args: cobra.ExactArgs(1), ValidArgsFunction: completeJob(g),
		Long: "Remove a job's handler, and wait until all hosts have followed. Its versions are deleted, so a rollback cannot\n" +
			"undo this; only versions that durable messages may need stay. The job's messages stay in their queues,\n" +
			"where unknown_job decides about them. The values that the handler has stored stay, unless you add --values.\n" +
			"A handler of a plan always loses its secrets and its values.",
		Example: "  guesthand remove resize\n  guesthand remove resize --values",
		RunE: func(c *cobra.Command, args []string) error {
			if how.Values && how.UseFile {
				return cli.Fail(cli.ExitUsage, "", errors.New("--values would delete what the job's file goes on using; leave out one of the flags"))
			}
			return withRollout(c.Context(), g, args[0], timeout, func(ctx context.Context, r *rollout) error {
				return r.remove(ctx, g, c.OutOrStdout(), how)
			})
		},
	}
	c.Flags().BoolVar(&how.Values, "values", false, "also delete the values that the handler has stored")
	c.Flags().BoolVar(&how.UseFile, "use-file", false, "remove only the versions in the store, so that each host serves the job's file again")
	c.Flags().StringVar(&timeout, "timeout", changeTimeout, "the longest `duration` to wait")
	return c
}

func (r *rollout) remove(ctx context.Context, g *cli.Globals, out io.Writer, how shipping.Removal) error {
	change, err := r.client.Shipping().Remove(ctx, r.job, how)
	if err != nil {
		return r.explain(ctx, err)
	}
	r.warn(change)
	var done string
	switch {
	case how.UseFile:
		done, err = r.awaitFile(ctx)
	case how.Values:
		done = "is removed, with its values"
		err = r.awaitHosts(ctx, 0)
	default:
		done = "is removed"
		err = r.awaitHosts(ctx, 0)
	}
	if g.JSON || err != nil {
		return r.report(ctx, g, out, err)
	}
	_, err = fmt.Fprintln(out, r.job, done)
	return err
}

// awaitFile waits until the host has loaded the job's file, and says what serves. Hosts do not report on their files to each other.
func (r *rollout) awaitFile(ctx context.Context) (done string, err error) {
	r.note("each host returns to the file in its own plug-in directory; guesthand hosts shows whether they differ")
	for {
		switch s, err := r.status(ctx); {
		case err != nil:
			return "", err
		case s.Pending:
		case s.Error != "":
			return "", cli.Fail(cli.ExitNotFine, keeps(s), fmt.Errorf("the host refuses the file of %s: %s", r.job, s.Error))
		case s.Digest == "":
			return "is removed, and this host has no file for it", nil
		default:
			return "serves " + cli.Short(s.Digest) + " from its file", nil
		}
		if !clock.Sleep(ctx, deployTick) {
			return "", cli.Fail(cli.ExitNotFine, r.seeVersions(), fmt.Errorf("the host had not loaded the file of %s %s", r.job, r.stoppedWhy(ctx)))
		}
	}
}
