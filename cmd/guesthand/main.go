// Command guesthand runs queue handlers that are WebAssembly modules. Its subcommands also send
// messages, show what happened to them, and manage dead letters.
//
// Data goes to standard output, everything else to standard error. The exit status is 0 for success,
// 1 if something is wrong with what the user asked about, 2 for a wrong command line or configuration,
// and 3 if a broker or host cannot be reached. run exits with 78 if the configuration is wrong.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/perms"
	"github.com/guesthand/guesthand/host/plugindir"
)

// The exit statuses.
const (
	exitNotFine     = 1
	exitUsage       = 2
	exitUnreachable = 3
	// exitConfig is the exit status of run for a wrong configuration: EX_CONFIG of sysexits.h. A Go program
	// that crashes exits with 2, so a service manager could not tell the two apart.
	exitConfig = 78
)

// exitError is an error with the command's exit status, and a hint that tells the user what to do.
type exitError struct {
	code int
	err  error
	hint string
}

func (e *exitError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}
func (e *exitError) Unwrap() error { return e.err }

func fail(code int, hint string, err error) error { return &exitError{code, err, hint} }

// notFine exits with status 1 and prints nothing, because the command has already printed the problem.
var notFine = &exitError{code: exitNotFine}

func main() { os.Exit(command()) }

func command() int {
	// The first signal ends every command except run, which handles signals itself.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// A second signal ends the process even if the command is busy.
	context.AfterFunc(ctx, func() { time.Sleep(sameSignal); stop() })
	err := newRoot().ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	if text := err.Error(); text != "" {
		fmt.Fprintf(os.Stderr, "guesthand: %s\n", printableLines(text))
	}
	code, hint := classify(err)
	if hint != "" {
		fmt.Fprintf(os.Stderr, "hint: %s\n", hint)
	}
	return code
}

// classify returns the exit status and the hint for an error.
func classify(err error) (code int, hint string) {
	var exit *exitError
	var bad *config.Error
	var broker *host.UnreachableError
	var inUse *embeddeddriver.InUseError
	var away *admin.UnreachableError
	var remote *admin.RemoteError
	var queue *host.UnknownQueueError
	var foreign *perms.ForeignError
	switch {
	case errors.As(err, &exit):
		return exit.code, exit.hint
	case errors.As(err, &bad):
		return exitUsage, "config.toml in the repository lists every key with its default"
	case errors.As(err, &queue), errors.As(err, &foreign), errors.Is(err, plugindir.ErrNoDirectory):
		return exitUsage, ""
	case errors.As(err, &inUse):
		return exitUnreachable, "commands can use the running host; " +
			`to start a second one, give it another data directory: data = "..."`
	case errors.As(err, &broker):
		return exitUnreachable, "check that the broker is running, and that its address in the configuration is right"
	case errors.As(err, &away):
		return exitUnreachable, "if the host is not running, start it with: guesthand run"
	case errors.As(err, &remote) && remote.Status >= 500:
		return exitUnreachable, ""
	case errors.As(err, &remote) && remote.Status == http.StatusNotFound && !errors.Is(err, drivers.ErrNotFound):
		return exitUsage, "" // an unknown queue, like UnknownQueueError above
	case errors.As(err, &remote):
		return exitNotFine, ""
	}
	return exitNotFine, ""
}

// globals are the flags that every command accepts.
type globals struct {
	config string
	json   bool
	host   string
	// tokenDirs are the directories whose .env may have the token for host. Only dev sets them.
	tokenDirs []string
	// service, if set, carries out the commands. Tests set it, so that a wait does not start a process for each look.
	service host.Service
}

func newRoot() *cobra.Command {
	g := &globals{}
	root := &cobra.Command{
		Use: "guesthand", Short: "Run queue handlers as WebAssembly plug-ins",
		Long: "guesthand runs queue handlers as WebAssembly plug-ins: drop a .wasm file into a directory, name a\n" +
			"message broker in a TOML file, and your handler gets messages, with retries, delays and dead letters.",
		SilenceErrors: true, SilenceUsage: true,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.SetOut(os.Stdout)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return fail(exitUsage, "see: "+c.CommandPath()+" --help", err)
	})
	f := root.PersistentFlags()
	f.StringVarP(&g.config, "config", "c", "", "configuration `file` (default $GUESTHAND_CONFIG, else ./config.toml)")
	f.BoolVar(&g.json, "json", false, "print JSON lines")
	f.StringVar(&g.host, "host", "", "`URL` of a running host (default the host that uses the configured data directory); "+
		"$GUESTHAND_TOKEN is its token")
	root.AddCommand(newRun(g), newCheck(g), newNew(g), newBuild(g), newInvoke(g), newTest(g), newDev(g), newInspect(g),
		newCompare(g), newReplay(g), newDeploy(g), newSend(g), newStatus(g), newDead(g), newRuns(g), newQueues(g), newHosts(g), newSchedules(g),
		newPause(g), newResume(g), newCancel(g), newPromote(g), newSignal(g), newRecord(g),
		newMigrate(g), newCluster(g), newBench(g), newVersion(g), newCompile(), newAnswer())
	usageErrors(root)
	g.completeNames(root)
	return root
}

// usageErrors makes all commands exit with 2 if their arguments are wrong.
func usageErrors(c *cobra.Command) {
	if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			if err := check(c, args); err != nil {
				if _, takes, some := strings.Cut(c.Use, " "); some && !strings.HasSuffix(takes, "...") {
					err = fmt.Errorf("%s takes %s; given: %d", strings.TrimPrefix(c.CommandPath(), "guesthand "), takes, len(args))
				}
				return fail(exitUsage, "see: "+c.CommandPath()+" --help", err)
			}
			return nil
		}
	}
	for _, sub := range c.Commands() {
		usageErrors(sub)
	}
}

// load reads the configuration file.
func (g *globals) load(envDirs ...string) (*config.Config, error) {
	file, err := config.Find(g.config)
	if err != nil {
		return nil, fail(exitUsage, "name a file with -c FILE, or copy config.toml from the repository", err)
	}
	c, err := config.Load(file, kinds, envDirs...)
	if err != nil {
		var bad *config.Error
		if errors.As(err, &bad) {
			return nil, err
		}
		return nil, fail(exitUsage, "", err)
	}
	return c, nil
}
