// Package command is the program guesthand. With it, a main package of a few lines builds the program with further
// drivers.
package command

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/author"
	"github.com/guesthand/guesthand/host/command/internal/bench"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/command/internal/scaffold"
	"github.com/guesthand/guesthand/host/command/internal/serve"
	"github.com/guesthand/guesthand/host/command/internal/setup"
	"github.com/guesthand/guesthand/host/internal/base/scratch"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

// Options say how a program differs from the standard one.
type Options struct {
	// Drivers are added to the drivers that come with guesthand. A driver replaces one that has the same name.
	Drivers []*drivers.Kind
	// Version is what `guesthand version` prints. The default is the version that Go has recorded for the main module, or else
	// the number of guesthand's release.
	Version string
}

// Main runs the command that os.Args names, and ends the process with the command's exit status. Call it first in
// func main: some commands start the program a second time, for example to compile a module under limits.
func Main(o Options) { os.Exit(run(o)) }

// run runs the command line, and returns the exit status.
func run(o Options) int {
	sysmem.FitProcessors()
	if err := checkDrivers(o.Drivers); err != nil {
		fmt.Fprintf(os.Stderr, "guesthand: %v\n", err)
		return cli.ExitUsage
	}
	// The first signal ends every command except run, which handles signals itself.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// A second signal ends the process even if the command is busy.
	context.AfterFunc(ctx, func() { time.Sleep(serve.SameSignal); stop() })
	err := newRoot(o).ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	if text := err.Error(); text != "" {
		fmt.Fprintf(os.Stderr, "guesthand: %s\n", cli.PrintableLines(text))
	}
	code, hint := cli.Classify(err)
	if hint != "" {
		fmt.Fprintf(os.Stderr, "hint: %s\n", hint)
	}
	return code
}

// checkDrivers refuses drivers that no configuration could use.
func checkDrivers(kinds []*drivers.Kind) error {
	seen := map[string]bool{}
	for i, kind := range kinds {
		if kind == nil || kind.Name == "" || kind.Open == nil {
			return fmt.Errorf("command.Options.Drivers[%d] needs a Name and an Open function", i)
		}
		if seen[kind.Name] {
			return fmt.Errorf("command.Options.Drivers has two drivers named %q; rename one", kind.Name)
		}
		seen[kind.Name] = true
	}
	return nil
}

func newRoot(o Options) *cobra.Command {
	g := &cli.Globals{Version: buildVersion(o.Version), Drivers: o.Drivers}
	scratch.UseData(g.DataDir)
	wantsVersion := false
	root := &cobra.Command{
		Use: "guesthand", Short: "Run queue handlers as WebAssembly plug-ins",
		Long: "guesthand runs queue handlers as WebAssembly plug-ins: drop a .wasm file into a directory, name a\n" +
			"message broker in a TOML file, and your handler gets messages, with retries, delays and dead letters.\n\n" +
			"Begin with guesthand init. The manual is README.md and docs/: in the archive, in /usr/share/doc/guesthand,\n" +
			"or in the repository.",
		SilenceErrors: true, SilenceUsage: true,
		Args: cobra.NoArgs, PersistentPreRun: g.BeforeCommand,
		RunE: func(c *cobra.Command, _ []string) error {
			if wantsVersion {
				return printVersion(c.OutOrStdout(), g)
			}
			return c.Help()
		},
	}
	root.Flags().BoolVar(&wantsVersion, "version", false, "print the version")
	root.SetOut(os.Stdout)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return cli.Fail(cli.ExitUsage, "see: "+c.CommandPath()+" --help", err)
	})
	f := root.PersistentFlags()
	f.StringVarP(&g.Config, "config", "c", "", "configuration `file` (default $GUESTHAND_CONFIG, else config.toml in this folder "+
		"or the nearest one above, else that of the Debian package)")
	f.BoolVar(&g.JSON, "json", false, "print JSON lines")
	f.StringVar(&g.Host, "host", "", "`URL` of a running host (default the host that uses the configured data directory, or "+
		"$GUESTHAND_URL if no configuration has a broker); $GUESTHAND_TOKEN is its token")
	addCommands(root, g)
	usageErrors(root)
	g.CompleteNames(root)
	return root
}

// addCommands adds all commands, in the groups of the help.
func addCommands(root *cobra.Command, g *cli.Globals) {
	group := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: " " + title + ":"})
		for _, c := range commands {
			c.GroupID = title
		}
		root.AddCommand(commands...)
	}
	local := cli.NeedsNoHost
	group("Run a host", local(setup.NewInit(g)), local(serve.NewRun(g)), operate.NewReload(g), local(setup.NewCheck(g)),
		local(setup.NewSchema(g)), local(setup.NewMigrate(g)), operate.NewRekey(g), local(setup.NewCluster(g)),
		cli.ChoosesItsHost(bench.NewCommand(g)))
	group("Write a handler", local(scaffold.NewCommand(g)), local(author.NewBuild(g)), local(author.NewInvoke(g)), local(author.NewTest(g)),
		local(author.NewProfile(g)), cli.ChoosesItsHost(author.NewDev(g)), local(author.NewInspect(g)),
		cli.ChoosesItsHost(operate.NewSettings(g)), author.NewRecord(g), author.NewReplay(g), author.NewCompare(g), local(scaffold.NewSDK(g)))
	group("Ship a handler", author.NewTry(g), operate.NewDeploy(g, &author.Source{}), operate.NewCanary(g), operate.NewVersions(g),
		operate.NewRollback(g), operate.NewSidecar(g), operate.NewSecrets(g), operate.NewValues(g), operate.NewRemove(g), operate.NewCustomers(g))
	group("See what happens", operate.NewStatus(g), operate.NewAcknowledge(g), operate.NewQueues(g), operate.NewRuns(g), operate.NewLogs(g),
		operate.NewUsage(g), operate.NewHosts(g), operate.NewMessages(g), operate.NewSchedules(g), operate.NewCohorts(g),
		operate.NewSignals(g))
	dead := operate.NewDead(g)
	dead.AddCommand(author.NewDeadSave(g))
	group("Send and control messages", operate.NewSend(g), operate.NewResend(g), operate.NewSignal(g), operate.NewCancel(g),
		operate.NewPromote(g), operate.NewPause(g), operate.NewResume(g), dead)
	root.AddCommand(local(newVersion(g)), local(cli.NewCompile()), local(bench.NewAnswer()))
	// Scripts find the commands between the heading and the next empty line, so the groups stand within these.
	root.SetUsageTemplate(strings.NewReplacer(
		"{{range $group := .Groups}}\n\n", "\n\nAvailable Commands:{{range $group := .Groups}}\n",
		"\nAdditional Commands:", " Other:",
	).Replace(root.UsageTemplate()))
}

// usageErrors makes all commands exit with 2 if their arguments are wrong.
func usageErrors(c *cobra.Command) {
	if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			if err := check(c, args); err != nil {
				if _, takes, some := strings.Cut(c.Use, " "); some && !strings.HasSuffix(takes, "...") {
					err = fmt.Errorf("%s takes %s; given: %d", strings.TrimPrefix(c.CommandPath(), "guesthand "), takes, len(args))
				}
				return cli.Fail(cli.ExitUsage, "see: "+c.CommandPath()+" --help", err)
			}
			return nil
		}
	}
	for _, sub := range c.Commands() {
		usageErrors(sub)
	}
}
