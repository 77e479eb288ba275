package author

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	script "github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
	"github.com/guesthand/guesthand/host/internal/build/golang"
	"github.com/guesthand/guesthand/host/internal/build/javascript"
	"github.com/guesthand/guesthand/host/internal/build/limits"
	"github.com/guesthand/guesthand/host/internal/build/python"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/plugindir"
)

// NewBuild returns the command `build`.
func NewBuild(g *cli.Globals) *cobra.Command {
	var out string
	var noStart bool
	var how buildFlags
	c := &cobra.Command{
		Use: "build handler.py -o handler.wasm", Short: "Build a module from a Python, JavaScript, TypeScript or Go handler",
		Args: cobra.ExactArgs(1),
		Long: "Build a module from a script: in JavaScript or TypeScript with a default function, or in Python with a\n" +
			"function handle. The module contains the script, the files and packages that it imports, and the runtime\n" +
			"of its language. It is started once, so that errors in the script show up now.\n\n" +
			"It also takes a job as it was written for AWS Lambda and SQS (in Go too), for Cloudflare Queues, for Celery\n" +
			"or for BullMQ, and a Go program with workers of River or asynq: see docs/moving.md.",
		Example: "  guesthand build resize.ts -o plugins/resize.wasm",
		RunE: func(c *cobra.Command, args []string) error {
			if out == "" {
				out = strings.TrimSuffix(args[0], filepath.Ext(args[0])) + ".wasm"
			}
			return build(g, c, args[0], out, !noStart, how)
		},
	}
	c.Flags().StringVarP(&out, "output", "o", "", "the `FILE` to write (default the script's name with .wasm)")
	c.Flags().BoolVar(&noStart, "no-start", false, "do not start the module, for scripts whose top level needs "+
		"a configuration that is not here")
	c.Flags().BoolVar(&how.node, "node", false, "use exactly what Node would load of each npm package")
	c.Flags().StringVar(&how.handler, "handler", "", "the `FUNCTION` that AWS Lambda calls, if it has another name than "+
		"handler or lambda_handler")
	c.Flags().StringVar(&how.processor, "processor", "", "the exported `FUNCTION` that is a processor for BullMQ")
	c.MarkFlagsMutuallyExclusive("handler", "processor")
	c.Flags().StringArrayVar(&how.include, "include", nil, "also put the file or folder at `PATH` into a Python "+
		"handler's module; may be repeated")
	c.Flags().StringVar(&how.root, "root", "", "for other people's source: read no file outside the folder `DIR` and no "+
		"configuration, and run none of the project's code outside the sandbox")
	return c
}

// buildFlags say how to read a script.
type buildFlags struct {
	node      bool
	handler   string
	processor string
	include   []string
	root      string // "" unless the source is other people's

	log    *slog.Logger      // for warnings; may be nil
	values map[string]string // the handler's config, for Django's settings
	survey *python.Survey    // may be nil
}

// built is the output of build --json.
type built struct {
	Module string `json:"module"`
	Size   int    `json:"size"`
	Digest string `json:"digest"`
	*report.Report
	Config string `json:"config,omitempty"`
	Error  string `json:"error,omitempty"`
}

func build(g *cli.Globals, c *cobra.Command, file, out string, start bool, how buildFlags) error {
	if !slices.Contains(append([]string{".py", ".go"}, javascript.Extensions...), filepath.Ext(file)) {
		return cli.Fail(cli.ExitUsage, "for other languages, use their compilers; see docs/languages.md",
			fmt.Errorf("%s is not a .js, .ts or .py file", file))
	}
	if _, err := os.Stat(file); err != nil {
		return cli.Fail(cli.ExitUsage, "", err)
	}
	if how.processor != "" && !slices.Contains(javascript.Extensions, filepath.Ext(file)) {
		return cli.Fail(cli.ExitUsage, "", errors.New("--processor is only for JavaScript and TypeScript"))
	}
	if len(how.include) > 0 && filepath.Ext(file) != ".py" {
		return cli.Fail(cli.ExitUsage, `import the file, as in import text from "./mail.html"; in Go, use go:embed`,
			errors.New("--include is only for Python"))
	}
	log := slog.New(plainLog{w: os.Stderr, level: slog.LevelWarn})
	settings, module := g, scriptModule
	if how.root != "" { // the source could bring a configuration, or get the secrets of the job that has its name
		settings, module = nil, confinedModule
	}
	e, err := userEngine(settings, log)
	if err != nil {
		return err
	}
	defer e.Close(c.Context())
	cfg, _ := startConfig(settings, out) // startBuilt gives the hint
	how.log = log
	how.survey = &python.Survey{}
	how.values = cfg.Values
	ctx, end := script.WithProgress(c.Context(), printProgress(os.Stderr), "compiling "+file+" and what it imports")
	ctx, found := report.With(ctx)
	wasm, err := module(ctx, e, file, how)
	if err = cmp.Or(err, found.Err()); err != nil {
		err = cli.Fail(cli.ExitNotFine, "", err)
	} else if start {
		wasm, err = startBuilt(ctx, settings, e, log, wasm, file, out)
		if how.survey.Celery || (err != nil && !overLimit.MatchString(err.Error())) {
			survey(ctx, e, log, how.survey, cfg)
		}
	} else {
		found.SetLimits(engine.LimitsFor(wasm, cfg, nil))
	}
	end()
	if ctx.Err() != nil {
		return fmt.Errorf("stopped before %s was written", out)
	}
	fmt.Fprint(os.Stderr, cli.PrintableLines(found.Text(cfg.Job)))
	result := built{Report: found, Config: found.Config(cfg.Job)}
	if err = cmp.Or(err, found.Err()); err != nil {
		if g.JSON {
			result.Error = err.Error()
			return errors.Join(err, cli.JSONLine(c.OutOrStdout(), result))
		}
		return err
	}
	if err := script.ReplaceFile(out, wasm); err != nil {
		return err
	}
	digest := sha256.Sum256(wasm)
	result.Module, result.Size, result.Digest = out, len(wasm), hex.EncodeToString(digest[:])
	return printBuilt(g, c.OutOrStdout(), result)
}

// scriptModule returns a module with a script, what it imports, and the runtime of its language.
func scriptModule(ctx context.Context, e *engine.Engine, file string, how buildFlags) ([]byte, error) {
	how.handler = how.handler[strings.LastIndexByte(how.handler, '.')+1:] // Lambda's setting is FILE.FUNCTION
	if how.handler != "" && javascript.IsProcessor(file, how.handler) {
		how.handler, how.processor = "", how.handler
	}
	wasm, err := compileScript(ctx, e, file, how)
	if err != nil {
		return nil, err
	}
	return markIfForLambda(wasm, file, how)
}

func compileScript(ctx context.Context, e *engine.Engine, file string, how buildFlags) ([]byte, error) {
	function := how.handler
	switch filepath.Ext(file) {
	case ".go":
		return golang.BuildWithin(ctx, file, how.root)
	case ".py":
		return python.Build(ctx, e, file, python.Options{Function: function, Include: how.include, Log: how.log,
			Values: how.values, Survey: how.survey, Confined: how.root != ""})
	}
	declared, err := adapted.Read(guest.Files, "javascript")
	if err != nil {
		return nil, err
	}
	code, warnings, err := javascript.Build(ctx, file,
		javascript.Options{Export: function, Processor: how.processor, Node: how.node, Declared: declared, Root: how.root})
	if err != nil {
		return nil, err
	}
	if how.log != nil {
		for _, text := range warnings {
			how.log.Warn(text)
		}
	}
	return declared.AppendTo(code.Module())
}

// startConfig returns the settings that a host would start the module with. Most scripts need none, and a build
// machine often lacks the host's secrets. So if the configuration cannot be read, only the hint says so.
// If g is nil, it reads no configuration and no sidecar.
func startConfig(g *cli.Globals, module string) (cfg engine.Config, hint string) {
	job := strings.TrimSuffix(filepath.Base(module), ".wasm")
	if g == nil {
		h := config.Defaults().Limits.Default
		h.Job, h.Instances = job, "" // the engine knows the module's default
		return plugindir.EngineConfig(h), "with --root, the script starts without a configuration; if it needs one, use --no-start"
	}
	c, err := g.LoadIfThere()
	if err == nil && c == nil {
		err = config.ErrNoFile
	}
	if err != nil {
		hint = "if the script needs its configuration to start, use --no-start (" + cli.FirstLine(err.Error()) + ")"
	}
	h, err := invokedHandler(c, invokeFlags{job: job}, module)
	if err != nil {
		return engine.Config{Job: job}, "the script started without its settings: " + cli.FirstLine(err.Error())
	}
	return plugindir.EngineConfig(h), hint
}

// startOnce runs the top level of the script.
func startOnce(ctx context.Context, e *engine.Engine, wasm []byte, cfg engine.Config) (*engine.StartInfo, error) {
	return limits.Start(ctx, e, wasm, withDatabase(cfg))
}

// survey reports on a project in Python. Its failure does not fail the build.
func survey(ctx context.Context, e *engine.Engine, log *slog.Logger, s *python.Survey, cfg engine.Config) {
	if cfg.Instances == engine.Worker { // its start needs its servers
		return
	}
	if err := s.Run(ctx, e, withDatabase(cfg)); err != nil && ctx.Err() == nil {
		log.Warn("the list of jobs and obstacles is not complete: " + err.Error())
	}
}

// withDatabase lets the top level connect to a database that only the host's configuration names. No server is asked.
func withDatabase(cfg engine.Config) engine.Config {
	if cfg.Grants["sql"] == nil {
		grants := map[string]drivers.Settings{}
		maps.Copy(grants, cfg.Grants)
		grants["sql"] = drivers.Settings{"answer": "1MiB"}
		cfg.Grants = grants
	}
	return cfg
}

func printBuilt(g *cli.Globals, w io.Writer, b built) error {
	if g.JSON {
		return cli.JSONLine(w, b)
	}
	_, err := fmt.Fprintf(w, "%s: %d KiB, %s\n", b.Module, b.Size>>10, cli.Short(b.Digest))
	return err
}

// printProgress returns a function that prints the current step of a build.
func printProgress(w io.Writer) func(time.Duration, string) {
	return func(elapsed time.Duration, step string) { fmt.Fprintf(w, "%s: %s\n", elapsed, cli.Printable(step)) }
}
