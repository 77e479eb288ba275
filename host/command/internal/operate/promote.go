package operate

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/service"
)

// NewPromote returns the command `promote`.
func NewPromote(g *cli.Globals) *cobra.Command {
	var jobs []string
	cmd := &cobra.Command{
		Use: "promote QUEUE ID...", Short: "Start delayed messages and retries now", Args: cobra.MinimumNArgs(2),
		Long: "Start delayed messages now, whether their sender, their handler or a retry delayed them. They keep\n" +
			"their ids, counts and state. This works on memory, embedded, nats, redis and postgres brokers.",
		RunE: func(c *cobra.Command, args []string) error {
			s, done, err := g.Connect(c.Context())
			if err != nil {
				return err
			}
			defer done()
			var errs []error
			n := 0
			for _, id := range args[1:] {
				if err := service.TargeterOf(s).PromoteTarget(c.Context(), args[0], host.Target{ID: id, Jobs: jobs}); err != nil {
					errs = append(errs, err)
					continue
				}
				if n++; g.JSON {
					errs = append(errs, cli.JSONLine(c.OutOrStdout(), map[string]string{"id": id}))
				}
			}
			fmt.Fprintf(os.Stderr, "promoted %d of %d\n", n, len(args)-1)
			return errors.Join(errs...)
		},
	}
	cmd.Flags().StringArrayVar(&jobs, "job", nil, "only the messages of this `JOB`, if several jobs have the same id")
	return cmd
}
