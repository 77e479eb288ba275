package operate

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// NewHosts returns the command `hosts`.
func NewHosts(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use: "hosts", Short: "Show all hosts that share a broker, and what is different on one of them", Args: cobra.NoArgs,
		Long: "Show all hosts that share a broker with this one. The last column names hosts that do not answer or are\n" +
			"not ready. It also says what is different on most other hosts: the version, the settings of a queue,\n" +
			"schedule or handler, a handler's module, or the clock.",
		RunE: g.Connected(func(c *cobra.Command, _ []string, s host.Service) error {
			all, err := s.Hosts(c.Context())
			if err != nil {
				return err
			}
			if g.JSON {
				err = cli.JSONLines(c.OutOrStdout(), all.Items)
			} else {
				err = printHosts(c.OutOrStdout(), all.Items)
			}
			noteSilent(all.Silent)
			return err
		}),
	}
}

func printHosts(w io.Writer, all []host.HostStatus) error {
	return cli.Table(w, "HOST VERSION STARTED ADDRESS RUNNING QUEUES HANDLERS NOTES", func(add func(...any)) {
		for _, h := range all {
			queues := make([]string, len(h.Queues))
			for i, q := range h.Queues {
				queues[i] = q.Queue
			}
			notes := slices.Concat(h.Unready, h.Differs)
			handlers := strconv.Itoa(len(h.Handlers))
			if h.Silent {
				handlers = "?"
				notes = append([]string{"does not answer"}, notes...)
			}
			add(h.Worker, h.Version, cli.Clock(h.Started), cli.OrDash(h.Address), h.Running, cli.OrDash(strings.Join(queues, ",")),
				handlers, cli.OrDash(strings.Join(notes, "; ")))
		}
	})
}

// noteSilent names the hosts that did not answer.
func noteSilent(silent []string) {
	if len(silent) > 0 {
		fmt.Fprintf(os.Stderr, "note: no answer from %s\n", cli.Printable(strings.Join(silent, ", ")))
	}
}

// noteIncomplete says what an answer may lack.
func noteIncomplete(silent, missing []string) {
	noteSilent(silent)
	for _, text := range missing {
		fmt.Fprintf(os.Stderr, "note: %s\n", cli.Printable(text))
	}
}
