package operate

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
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
			payload, err := cli.ReadPayload(c.Context(), text, cli.ForAPI)
			if err != nil {
				return err
			}
			s, disconnect, err := g.Connect(c.Context())
			if err != nil {
				return err
			}
			defer disconnect()
			done, err := host.Wake(c.Context(), s, args[0], args[1], payload)
			switch {
			case err != nil:
				return err
			case g.JSON:
				return cli.JSONLine(c.OutOrStdout(), done)
			}
			fmt.Fprint(os.Stderr, signalText(done))
			return nil
		},
	}
	c.Flags().StringVar(&text, "payload", "", "what the handler gets: `TEXT`, @FILE or @- for standard input")
	return c
}

func signalText(s host.Signalled) (text string) {
	if len(s.Waited) == 0 {
		return "stored; no message waits for this signal now\n"
	}
	woken := slices.DeleteFunc(slices.Clone(s.Waited), func(id string) bool { return slices.Contains(s.NotWoken, id) })
	if len(woken) > 0 {
		text = "sent to " + cli.Printable(strings.Join(woken, ", ")) + "\n"
	}
	if len(s.NotWoken) > 0 {
		text += fmt.Sprintf("stored, but could not wake %s: %s\na message that is not woken finds the signal within 15 minutes\n",
			cli.Printable(strings.Join(s.NotWoken, ", ")), cli.Printable(s.Why))
	}
	return text
}
