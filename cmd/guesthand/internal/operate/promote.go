package operate

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/cli"
)

// NewPromote returns the command `promote`.
func NewPromote(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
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
				if err := s.Promote(c.Context(), args[0], id); err != nil {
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
}
