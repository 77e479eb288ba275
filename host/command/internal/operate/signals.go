package operate

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/features/signals"
)

// NewSignals returns the command `signals`.
func NewSignals(g *cli.Globals) *cobra.Command {
	var q signals.Query
	c := &cobra.Command{
		Use: "signals QUEUE", Short: "List the signals that were sent, newest first", Args: cobra.ExactArgs(1),
		Long: "List who has sent which signal, and which messages were waiting for it. The store keeps about the last 10,000\n" +
			"signals of a queue, for 30 days. With payloads under [ledger], it also keeps the first KiB of each payload.",
		Example: "  guesthand signals default --search approval/7",
		RunE: func(c *cobra.Command, args []string) error {
			if q.Queue = args[0]; q.Limit < 1 {
				return cli.Fail(cli.ExitUsage, "", errors.New("--limit must be at least 1"))
			}
			s, done, err := g.Connect(c.Context())
			if err != nil {
				return err
			}
			defer done()
			service, err := featureOf[signals.Service, signals.Signals](s)
			if err != nil {
				return err
			}
			all, err := service.Signals(c.Context(), q)
			if err != nil {
				return err
			}
			if g.JSON {
				return cli.JSONLines(c.OutOrStdout(), all)
			}
			return cli.Table(c.OutOrStdout(), "SENT NAME SENDER WAITING PAYLOAD", func(add func(...any)) {
				for _, t := range all {
					payload := ""
					if t.Message != nil {
						payload = cli.FirstLine(strings.ToValidUTF8(string(t.Message.Payload), "?"))
					}
					add(cli.Clock(t.At), t.Name, strings.TrimSpace(t.Sender+" "+t.Client), waitingText(t), payload)
				}
			})
		},
	}
	fl := c.Flags()
	fl.StringVar(&q.Search, "search", "", "only signals with this `text` in their name or sender")
	fl.StringVar(&q.ID, "id", "", "only the signals for which the message with this `id` was waiting")
	fl.IntVarP(&q.Limit, "limit", "n", 100, "at most this `number`, up to 1000")
	return c
}

func waitingText(t signals.Trace) string {
	switch {
	case len(t.Waited) == 0:
		return "none"
	case t.Waiting > 1:
		return fmt.Sprintf("%s and %d more", t.Waited[0], t.Waiting-1)
	}
	return t.Waited[0]
}
