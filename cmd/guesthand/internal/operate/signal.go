package operate

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/cli"
)

// NewSignal returns the command `signal`.
func NewSignal(g *cli.Globals) *cobra.Command {
	text := ""
	c := &cobra.Command{
		Use: "signal QUEUE NAME", Short: "Send a signal that durable handlers wait for", Args: cobra.ExactArgs(2),
		Long: "Send a signal to the messages of a queue whose durable handler waits for it. The signal is kept for 30 days,\n" +
			"so a handler that asks for it later gets it, too.",
		Example: `  guesthand signal default approval/7 --payload yes`,
		RunE: func(c *cobra.Command, args []string) error {
			payload, err := cli.ReadPayload(c.Context(), text)
			if err != nil {
				return err
			}
			s, done, err := g.Connect(c.Context())
			if err != nil {
				return err
			}
			defer done()
			ids, err := s.Signal(c.Context(), args[0], args[1], payload)
			switch {
			case err != nil:
				return err
			case g.JSON:
				return cli.JSONLine(c.OutOrStdout(), map[string][]string{"waited": append([]string{}, ids...)})
			case len(ids) == 0:
				fmt.Fprintln(os.Stderr, "stored; no message waits for this signal now")
			default:
				fmt.Fprintln(os.Stderr, "sent to", cli.Printable(strings.Join(ids, ", ")))
			}
			return nil
		},
	}
	c.Flags().StringVar(&text, "payload", "", "what the handler gets: `TEXT`, @FILE or @- for standard input")
	return c
}
