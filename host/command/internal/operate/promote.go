package operate

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/operations/service"
)

// NewPromote returns the command `promote`.
func NewPromote(g *cli.Globals) *cobra.Command {
	var target host.Target
	cmd := &cobra.Command{
		Use: "promote QUEUE ID...", Short: "Start delayed messages and retries now", Args: cobra.MinimumNArgs(2),
		Long: "Start delayed messages now, whether their sender, their handler or a retry delayed them. They keep\n" +
			"their ids, counts and state. This works on memory, embedded, nats, redis and postgres brokers.",
		RunE: g.Connected(func(c *cobra.Command, args []string, s host.Service) error {
			var errs []error
			n := 0
			for _, id := range args[1:] {
				target.ID = id
				if err := service.TargeterOf(s).PromoteTarget(c.Context(), args[0], target); err != nil {
					errs = append(errs, err)
					continue
				}
				if n++; g.JSON {
					errs = append(errs, cli.JSONLine(c.OutOrStdout(), map[string]string{"id": id}))
				}
			}
			fmt.Fprintf(os.Stderr, "promoted %d of %d\n", n, len(args)-1)
			return errors.Join(errs...)
		}),
	}
	addTargetFlags(cmd, &target)
	return cmd
}
