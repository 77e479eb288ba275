package author

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// NewCompare returns the command `compare`.
func NewCompare(g *cli.Globals) *cobra.Command {
	var job string
	c := &cobra.Command{
		Use: "compare new.wasm", Args: cobra.ExactArgs(1),
		Short: "Show what a new version would do differently with recorded messages",
		Long: "Run the recorded messages of a job through another version of its handler, and list those whose outcome,\n" +
			"result, sent messages or requests differ. Nothing goes out: the record answers every request. The host\n" +
			"records messages if record is set under [handlers.JOB]. The exit status is 0 if nothing differs, 1 if\n" +
			"something does, and 2 if the comparison is not possible.",
		Example: "  guesthand compare build/orders.wasm --job orders",
		RunE: func(c *cobra.Command, args []string) error {
			if job == "" {
				job = strings.TrimSuffix(filepath.Base(args[0]), ".wasm")
			}
			return compare(c.Context(), g, c.OutOrStdout(), args[0], job)
		},
	}
	c.Flags().StringVar(&job, "job", "", "the `job` whose messages to use (default the file's name, without .wasm)")
	return c
}

// Comparison is what compare --json prints for each message that differs.
type Comparison struct {
	ID      string           `json:"id"`
	Run     string           `json:"run"`
	At      time.Time        `json:"at"`
	Changes []records.Change `json:"changes"`
}

// compared is the last line of compare --json.
type compared struct {
	Compared int `json:"compared"`
	Differ   int `json:"differ"`
}

func compare(ctx context.Context, g *cli.Globals, out io.Writer, file, job string) error {
	from, err := openRecordings(ctx, g)
	if err != nil {
		return err
	}
	quiet := slog.New(slog.DiscardHandler)
	p, done, err := replayer(ctx, from, file, job, quiet)
	if err != nil {
		return err
	}
	defer done()
	var sum compared
	total := from.count(job)
	progress := cli.NewProgress("compared")
	defer progress.End()
	for run, err := range from.runs(ctx, job) {
		if err != nil {
			return err
		}
		did, _, err := p.Replay(ctx, run, quiet)
		if err != nil {
			return cli.Fail(cli.ExitUsage, "", fmt.Errorf("%s: %w", file, err))
		}
		sum.Compared++
		changes := records.Compare(&run.Record, did)
		if len(changes) > 0 {
			sum.Differ++
			progress.End()
			found := Comparison{run.ID, run.RunID, time.Unix(0, run.Began).UTC(), changes}
			if err := printComparison(g, out, found); err != nil {
				return err
			}
		}
		progress.At(sum.Compared, max(sum.Compared, total))
	}
	if sum.Compared == 0 {
		return nothingRecorded(job)
	}
	progress.End()
	if err := printSum(g, out, sum); err != nil {
		return err
	}
	if sum.Differ > 0 {
		return cli.ErrNotFine
	}
	return nil
}

func printComparison(g *cli.Globals, out io.Writer, c Comparison) error {
	if g.JSON {
		return cli.JSONLine(out, c)
	}
	fmt.Fprintf(out, "%s  run %s\n", cli.Printable(c.ID), c.Run)
	for _, change := range c.Changes {
		label := change.What
		for _, side := range []struct{ sign, text string }{{"-", change.Recorded}, {"+", change.Now}} {
			if side.text != "" {
				fmt.Fprintf(out, "  %-8s %s %s\n", label, side.sign, cli.Printable(side.text))
				label = ""
			}
		}
	}
	return nil
}

func printSum(g *cli.Globals, out io.Writer, sum compared) error {
	if g.JSON {
		return cli.JSONLine(out, sum)
	}
	_, err := fmt.Fprintf(out, "%d of %d messages differ\n", sum.Differ, sum.Compared)
	return err
}

// replayer loads a module with the settings that a host would use, and returns what the caller needs to replay the job's
// recorded runs with that module. If file is "", the module is the job's own.
func replayer(ctx context.Context, from recordings, file, job string, log *slog.Logger) (p *records.Replayer, done func(), err error) {
	h, wasm, err := from.serving(ctx, job, file == "")
	if err == nil && file != "" {
		wasm, err = bounded.Module.Read(file)
		err = unreadable(err)
	}
	if err != nil {
		return nil, nil, err
	}
	e, err := engine.New(engineOptions(from.config(), log))
	if err != nil {
		return nil, nil, err
	}
	granted, closeHTTP := plugindir.WithHTTP(plugindir.EngineConfig(h), h, nil)
	p = &records.Replayer{Engine: e, Wasm: wasm, Config: granted, OtherSecrets: from.config() == nil}
	return p, func() {
		p.Close()
		closeHTTP()
		e.Close(context.WithoutCancel(ctx)) //nolint:errcheck // the command ends, and nothing runs any more
	}, nil
}
