package author

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/profiles"
	"github.com/guesthand/guesthand/host/internal/base/firstuse"
	"github.com/guesthand/guesthand/host/internal/build"
)

type profileFlags struct {
	invokeFlags
	runs, top int
	start     bool
	output    string
}

// NewProfile returns the command `profile`.
func NewProfile(g *cli.Globals) *cobra.Command {
	f := profileFlags{invokeFlags: invokeFlags{profile: true}}
	c := &cobra.Command{
		Use: "profile m.wasm", Short: "Show where a handler's time goes", Args: cobra.ExactArgs(1),
		Long: "Run a message as invoke does, and list the time by function and by package. CPU includes what a function\n" +
			"calls, and SELF does not. Each run makes its requests for real. If a run does not succeed, the profile ends\n" +
			"there, and the exit status is 1. If much of a script's run is first use, such as a late import, the second line\n" +
			"says where, and the remedy." + rollBackHelp,
		Example: `  guesthand profile plugins/orders.wasm --payload @order.json --runs 20
  guesthand profile plugins/orders.wasm --start -o start.pprof`,
		RunE: func(c *cobra.Command, args []string) error {
			return profile(c.Context(), g, c.OutOrStdout(), args[0], f)
		},
	}
	f.declare(c)
	c.Flags().IntVar(&f.runs, "runs", 1, "run the message this `number` of times, and show the mean")
	c.Flags().IntVar(&f.top, "top", 10, "the `number` of rows in each table")
	c.Flags().BoolVar(&f.start, "start", false, "profile the module's start instead of a message")
	c.Flags().StringVarP(&f.output, "output", "o", "", "also write a `FILE` for go tool pprof")
	return c
}

func profile(ctx context.Context, g *cli.Globals, out io.Writer, file string, f profileFlags) error {
	switch {
	case f.runs < 1 || f.top < 1:
		return cli.Fail(cli.ExitUsage, "", errors.New("--runs and --top must be at least 1"))
	case f.start && f.runs > 1:
		return cli.Fail(cli.ExitUsage, "", errors.New("--start profiles one start; leave out --runs"))
	}
	m, in, err := f.open(ctx, g, file)
	if err != nil {
		return err
	}
	defer m.close()
	p := profiles.New(file)
	uses := &firstUses{m: m, file: file}
	runs, failed := f.sample(ctx, m, in, m.Profiler(p.Add), uses)
	if runs > 0 {
		if err := f.show(g, out, p, runs, uses.largest); err != nil {
			return err
		}
	}
	if failed != nil {
		return cli.Fail(cli.ExitNotFine, "", failed)
	}
	return nil
}

// sample runs the message under the profiler, and returns the number of runs in the profile. A failed run counts too,
// because a timeout is a good reason to make a profile.
func (f profileFlags) sample(ctx context.Context, m *localModule, in message, record func(func()),
	uses *firstUses) (runs int, err error) {
	runtime.GC() // otherwise the garbage from loading the module would count against the handler
	if f.start {
		record(func() { err = m.Start(ctx) })
		return 1, err
	}
	if err := m.Start(ctx); err != nil {
		return 0, err
	}
	runtime.GC()
	m.around = record
	uses.prepare(&in.Input)
	for runs < f.runs {
		r, _, err := m.run(ctx, in, f.commit)
		if err != nil {
			return runs, err
		}
		runs++
		if r.End.Word() != abi.Success.String() {
			return runs, fmt.Errorf("run %d ended with %s: %s", runs, r.End.Word(), runError(r.End))
		}
		if in.Record != nil { // one run is enough
			uses.measure(ctx, in.Input, r)
			in.Record, in.Sample = nil, false
			runtime.GC()
		}
		in.ID = uuid.NewString()
		in.Logger = slog.New(slog.DiscardHandler) // the log of the first run is enough
	}
	return runs, nil
}

func (f profileFlags) show(g *cli.Globals, out io.Writer, p *profiles.Profile, runs int, use *firstuse.Finding) error {
	if f.output != "" {
		var file bytes.Buffer
		if err := p.Write(&file); err != nil {
			return err
		}
		if err := build.ReplaceFile(f.output, file.Bytes()); err != nil {
			return err
		}
	}
	report := p.Report(runs)
	report.FirstUse = use
	if g.JSON {
		return cli.JSONLine(out, report)
	}
	return report.Print(out, f.top)
}
