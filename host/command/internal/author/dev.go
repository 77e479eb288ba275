package author

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/buildscript"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/fleet/runlog"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// devTick is the interval at which dev looks for changed files.
const devTick = 200 * time.Millisecond

// NewDev returns the command `dev`.
func NewDev(g *cli.Globals) *cobra.Command {
	var once, deploy, commit bool
	c := &cobra.Command{
		Use: "dev [DIR]", Short: "Build and test a handler whenever its files change", Args: cobra.MaximumNArgs(1),
		Long: "Run build.sh of a project, then its sample messages like `guesthand test`, and again whenever a file\n" +
			"changes. With --deploy, each version that passes goes to the running host, and the command also prints the\n" +
			"job's runs there, with the lines that they log. Secrets can be in .env, as NAME=VALUE lines." +
			rollBackHelp + " The host that gets a version with --deploy always commits.",
		Example: "  guesthand dev hello\n  guesthand dev hello --deploy",
		RunE: func(c *cobra.Command, args []string) error {
			if err := enter(g, append(args, ".")[0]); err != nil {
				return cli.Fail(cli.ExitUsage, "", err)
			}
			if deploy {
				g.ChooseHost(c.Context())
			} else {
				g.IgnoreHost("guesthand dev without --deploy")
			}
			if _, err := os.Stat(buildscript.Name); err != nil {
				return cli.Fail(cli.ExitUsage, "name the folder of a project; guesthand new creates one", err)
			}
			return (&devLoop{g: g, out: c.OutOrStdout(), deploy: deploy, commit: commit}).run(c.Context(), once)
		},
	}
	c.Flags().BoolVar(&deploy, "deploy", false, "give each version that passes to the running host")
	c.Flags().BoolVar(&once, "once", false, "end after the first round; the exit status is 1 if it failed")
	commitFlag(c, &commit)
	return c
}

// enter makes a project's directory the current one. If a flag or the environment names a configuration file by a relative
// path, that path keeps referring to the same file.
func enter(g *cli.Globals, dir string) (err error) {
	g.Config = cmp.Or(g.Config, os.Getenv(config.EnvFile))
	if g.Config != "" {
		if g.Config, err = filepath.Abs(g.Config); err != nil {
			return err
		}
	}
	if err := os.Chdir(dir); err != nil {
		return err
	}
	g.TokenDirs = []string{"."}
	if file, err := g.FindOwn(); err == nil { // otherwise test reports the error, or works without a configuration
		g.TokenDirs = append(g.TokenDirs, filepath.Dir(file))
	}
	return nil
}

// devLoop builds and tests the project in the current directory.
type devLoop struct {
	g       *cli.Globals
	out     io.Writer
	deploy  bool
	commit  bool
	follows atomic.Bool // whether a goroutine is printing the job's runs
}

// run calls round, and calls it again whenever a file changes, until ctx ends. If once is true, run returns after the first
// round.
func (d *devLoop) run(ctx context.Context, once bool) error {
	for {
		before, err := d.sources()
		if err != nil {
			return err
		}
		err = d.round(ctx)
		if once || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if err != nil && err.Error() != "" {
			fmt.Fprintf(os.Stderr, "guesthand: %s\n", cli.PrintableLines(err.Error()))
			if _, hint := cli.Classify(err); hint != "" {
				fmt.Fprintf(os.Stderr, "hint: %s\n", cli.Printable(hint))
			}
		}
		fmt.Fprintln(os.Stderr, "waiting for changes")
		for now := before; slices.Equal(now, before); {
			if !clock.Sleep(ctx, devTick) {
				return nil
			}
			if now, err = d.sources(); err != nil {
				return err
			}
		}
	}
}

// round builds the module and tests it. With --deploy, it also deploys the module.
func (d *devLoop) round(ctx context.Context) error {
	module, err := buildProject(ctx, d.g)
	if err != nil {
		return err
	}
	passed, err := test(ctx, d.g, d.out, module, testFlags{commit: d.commit})
	if err != nil {
		return err
	}
	if !passed {
		return cli.ErrNotFine
	}
	if !d.deploy {
		return nil
	}
	return d.serve(ctx, module)
}

// serve deploys the module to the running host, and begins to print the job's runs.
func (d *devLoop) serve(ctx context.Context, module string) error {
	job := strings.TrimSuffix(module, ".wasm")
	runs := ledger.Filter{Job: job, Since: time.Now(), Limit: operate.FollowPage}
	digest, err := operate.Deploy(ctx, d.g, module)
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "%s serves %s\n", job, cli.Short(digest))
	if !d.follows.CompareAndSwap(false, true) {
		return nil
	}
	service, done, err := d.g.Connect(ctx)
	if err != nil {
		d.follows.Store(false)
		return err
	}
	go func() {
		defer d.follows.Store(false) // the host may have stopped; the next deployment connects again
		defer done()
		ctx, stop := context.WithCancel(ctx)
		var lines sync.WaitGroup
		defer lines.Wait()
		defer stop()
		if !d.g.JSON {
			lines.Go(func() { d.followLogs(ctx, service, runs) })
		}
		if err := operate.Follow(ctx, d.g, d.out, service, runs); err != nil {
			fmt.Fprintf(os.Stderr, "guesthand: the runs of %s are no longer shown: %s\n", job, cli.Printable(err.Error()))
		}
	}()
	return nil
}

// followLogs prints the lines of the runs. A token may have the right to see runs, but not their lines.
func (d *devLoop) followLogs(ctx context.Context, s host.Service, runs ledger.Filter) {
	q := runlog.Query{Job: runs.Job, Since: runs.Since, Lines: runlog.MaxLines}
	if err := operate.FollowLogs(ctx, d.g, d.out, s, q); err != nil {
		fmt.Fprintf(os.Stderr, "guesthand: the lines of %s are not shown: %s\n", runs.Job, cli.Printable(err.Error()))
	}
}

// sources lists the project's files, the configuration and the .env files, each with its size and modification time. It
// leaves out modules, other hidden files, and the files that .gitignore names, because builds write such files.
func (d *devLoop) sources() (list []string, err error) {
	add := func(path string) {
		if info, err := os.Stat(path); err == nil && !info.IsDir() {
			list = append(list, fmt.Sprintf("%s %d %d", path, info.Size(), info.ModTime().UnixNano()))
		}
	}
	add(config.DotEnv)
	if file, err := d.g.FindOwn(); err == nil {
		add(file)
		add(filepath.Join(filepath.Dir(file), config.DotEnv))
	}
	ignored := []string{".?*", "*.wasm"}
	if b, err := bounded.Text.Lines(".gitignore"); err == nil || errors.Is(err, saved.ErrNotUTF8) {
		for line := range strings.Lines(string(b)) {
			ignored = append(ignored, strings.Trim(line, "/\r\n "))
		}
	}
	err = filepath.WalkDir(".", func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // the file was deleted during the walk
			return nil
		}
		if err != nil {
			return err
		}
		for _, pattern := range ignored {
			is, _ := filepath.Match(pattern, e.Name())
			if is && path != "." { // a bad pattern matches nothing
				if e.IsDir() {
					return fs.SkipDir
				}
				return nil
			}
		}
		add(path)
		return nil
	})
	return list, err
}
