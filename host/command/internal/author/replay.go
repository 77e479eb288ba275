package author

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/config/records"
)

// NewReplay returns the command `replay`.
func NewReplay(g *cli.Globals) *cobra.Command {
	var job, module string
	c := &cobra.Command{
		Use: "replay RUN", Short: "Repeat a recorded run, with its log", Args: cobra.ExactArgs(1),
		Long: "Run a recorded message again, and print its log, its requests and their answers. Nothing goes out: the record\n" +
			"answers every request, and the handler finds the same time and the same random numbers. RUN is the number of\n" +
			"a run that compare prints, or the id of a message, which stands for its newest recorded run. The exit status\n" +
			"is 0 for success and 1 for any other outcome.",
		Example: "  guesthand replay 3f2a9c01d47e\n  guesthand replay 3f2a9c01d47e --module build/orders.wasm",
		RunE: func(c *cobra.Command, args []string) error {
			return replay(c.Context(), g, c.OutOrStdout(), args[0], job, module)
		},
	}
	c.Flags().StringVar(&job, "job", "", "only look at runs of this `job`")
	c.Flags().StringVar(&module, "module", "", "run this `FILE` instead of the module that serves the job")
	return c
}

func replay(ctx context.Context, g *cli.Globals, out io.Writer, id, job, module string) error {
	from, err := openRecordings(ctx, g)
	if err != nil {
		return err
	}
	run, err := from.find(ctx, job, id)
	if err != nil {
		return err
	}
	if run == nil {
		return cli.Fail(cli.ExitUsage, "only handlers with the setting record are recorded, and old runs are deleted",
			fmt.Errorf("no run or message %s was recorded", id))
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	p, done, err := replayer(ctx, from, module, run.Job, log)
	if err != nil {
		return err
	}
	defer done()
	did, result, err := p.Replay(ctx, run, log)
	if err != nil {
		return cli.Fail(cli.ExitUsage, "", err)
	}
	if did.Digest != run.Digest {
		fmt.Fprintf(os.Stderr, "this is another version of the module: %s instead of %s\n", cli.Short(did.Digest), cli.Short(run.Digest))
	}
	if !g.JSON {
		for i := range did.Calls {
			if records.Incidental(&did.Calls[i]) {
				continue
			}
			fmt.Fprintf(out, "asked     %s\nanswer    %s\n", cli.Printable(records.CallText(&did.Calls[i])),
				cli.Printable(records.ReadableAnswer(&did.Calls[i])))
		}
		if result.Log != "" {
			fmt.Fprintf(out, "log       %s\n", cli.Marked(result.Log))
		}
	}
	return printInvocation(g, out, p.Info(), result, nil)
}
