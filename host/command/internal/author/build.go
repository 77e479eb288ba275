package author

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/golang"
	"github.com/guesthand/guesthand/host/internal/build/javascript"
	"github.com/guesthand/guesthand/host/internal/build/python"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// languages are the source languages that the command `build` accepts.
var languages = []build.Language{javascript.Language, python.Language, golang.Language}

// NewBuild returns the command `build`.
func NewBuild(g *cli.Globals) *cobra.Command {
	var out string
	var request build.Request
	c := &cobra.Command{
		Use: "build handler.py -o handler.wasm", Short: "Build a module from a Python, JavaScript, TypeScript or Go handler",
		Args: cobra.ExactArgs(1),
		Long: "Build a module from a script: in JavaScript or TypeScript with a default function, or in Python with a\n" +
			"function handle. The module contains the script, the files and packages that it imports, and the runtime\n" +
			"of its language. It is started once, so that errors in the script show up now.\n\n" +
			"It also takes a job as it was written for AWS Lambda and SQS (in Go too), for Cloudflare Queues, for Celery\n" +
			"or for BullMQ, and a Go program with workers of River or asynq: see docs/moving/applications.md.\n\n" +
			"If test --warm has written NAME" + samplesExt + " beside the module or the source, the module keeps its warm image.\n\n" +
			"Given a project's folder, the command runs the build.sh there. On Windows that needs no Unix shell.",
		Example: "  guesthand build resize.ts -o plugins/resize.wasm\n  guesthand build hello",
		RunE: func(c *cobra.Command, args []string) error {
			if isProject(args[0]) {
				return runProjectBuild(g, c, args[0], out != "" || !reflect.ValueOf(request).IsZero())
			}
			if out == "" {
				out = strings.TrimSuffix(args[0], filepath.Ext(args[0])) + ".wasm"
			}
			request.File = args[0]
			return runBuild(g, c, request, out)
		},
	}
	c.Flags().StringVarP(&out, "output", "o", "", "the `FILE` to write (default the script's name with .wasm)")
	addBuildFlags(c, &request)
	return c
}

func addBuildFlags(c *cobra.Command, request *build.Request) {
	c.Flags().BoolVar(&request.SkipStart, "no-start", false, "do not start the module, for scripts whose top level needs "+
		"a configuration that is not here")
	c.Flags().BoolVar(&request.Node, "node", false, "use exactly what Node would load of each npm package")
	c.Flags().StringVar(&request.Handler, "handler", "", "the `FUNCTION` that AWS Lambda calls, if it has another name than "+
		"handler or lambda_handler")
	c.Flags().StringVar(&request.Processor, "processor", "", "the exported `FUNCTION` that is a processor for BullMQ")
	c.MarkFlagsMutuallyExclusive("handler", "processor")
	c.Flags().StringArrayVar(&request.Include, "include", nil, "also put the file or folder at `PATH` into a Python "+
		"handler's module; may be repeated")
	c.Flags().StringArrayVar(&request.Exclude, "exclude", nil, "leave the files and folders that match `PATTERN` out of a "+
		"Python handler's module, such as static; may be repeated")
	c.Flags().StringVar(&request.Root, "root", "", "for other people's source: read no file outside the folder `DIR` and no "+
		"configuration, and run none of the project's code outside the sandbox")
}

// built is the output of build --json.
type built struct {
	Module string `json:"module"`
	Size   int    `json:"size"`
	Digest string `json:"digest"`
	*report.Report
	Config string `json:"config,omitempty"`
	Error  string `json:"error,omitempty"`
	// Warm is nil unless the project has asked for a warm image.
	Warm *warmStats `json:"warm,omitempty"`
	// Errors has the causes of Error with their places.
	Errors []report.Mistake `json:"errors,omitempty"`
}

// buildModule runs the build pipeline, and prints the report. The argument module is the output file, whose name selects the handler's
// settings for the trial start. forHost means that the module goes to a host next, so that host decides whether it starts.
func buildModule(g *cli.Globals, c *cobra.Command, request build.Request, module string, forHost bool) ([]byte, built, error) {
	ctx := c.Context()
	language, err := build.Choose(languages, request)
	if err != nil {
		return nil, built{}, withStatus(cli.ExitUsage, err)
	}
	settings := g
	if request.Root != "" { // untrusted source could bring a configuration, or get the secrets of the job that has its name
		settings = nil
	}
	request.Log = slog.New(buildLog{plainLog{w: os.Stderr}, new(sync.Map)})
	if request.Engine, err = userEngine(settings, request.Log); err != nil {
		return nil, built{}, err
	}
	defer request.Engine.Close(ctx)
	aboutSettings := request.Log
	if forHost {
		aboutSettings = slog.New(slog.DiscardHandler)
	}
	request.Config, request.ConfigHint = startConfig(settings, module, aboutSettings)
	request.Progress = build.StartProgress(func(elapsed time.Duration, step string) {
		fmt.Fprintf(os.Stderr, "%s: %s\n", elapsed, cli.Printable(step))
	})
	wasm, findings, err := build.Run(ctx, language, request)
	if forHost && errors.As(err, new(*engine.StartError)) {
		request.SkipStart = true
		wasm, _, err = build.Run(ctx, language, request)
	}
	var warm *warmStats
	if err == nil && request.Root == "" {
		wasm, warm, err = keepWarm(ctx, request, wasm, samplesFiles(g, request.File, module, forHost))
	}
	request.Progress.Stop()
	if ctx.Err() != nil {
		return nil, built{}, fmt.Errorf("stopped before %s was written", module)
	}

	fmt.Fprint(os.Stderr, cli.PrintableLines(findings.Text(request.Config.Job)))
	result := built{Report: &findings, Config: findings.Config(request.Config.Job), Warm: warm}
	if err == nil {
		return wasm, result, nil
	}
	result.Error, result.Errors = err.Error(), build.Mistakes(err, findings)
	if err = withStatus(cli.ExitNotFine, err); g.JSON {
		err = errors.Join(err, cli.JSONLine(c.OutOrStdout(), result))
	}
	return nil, result, err
}

// runBuild builds a module, and writes it to the file out.
func runBuild(g *cli.Globals, c *cobra.Command, request build.Request, out string) error {
	wasm, result, err := buildModule(g, c, request, out, false)
	if err != nil {
		return err
	}
	if err := build.ReplaceFile(out, wasm); err != nil {
		return err
	}
	digest := sha256.Sum256(wasm)
	result.Module = out
	result.Size = len(wasm)
	result.Digest = hex.EncodeToString(digest[:])
	return printBuilt(g, c.OutOrStdout(), result)
}

// withStatus gives an error of the build pipeline an exit status, and passes on the pipeline's hint.
func withStatus(status int, err error) error {
	var hint string
	if failure, ok := errors.AsType[*build.Error](err); ok {
		hint = failure.Hint
	}
	return cli.Fail(status, hint, err)
}

// startConfig returns the settings with which a host would start the module. Most scripts need no settings to start, and a
// build machine often lacks the host's secrets. So an unreadable configuration is not an error here, but a warning. The returned
// hint mentions it again, for the case that the start fails. If g is nil,
// startConfig reads neither a configuration nor a sidecar.
func startConfig(g *cli.Globals, module string, log *slog.Logger) (cfg engine.Config, hint string) {
	job := strings.TrimSuffix(filepath.Base(module), ".wasm")
	if g == nil {
		h := config.Defaults().Limits.Default
		h.Job = job
		h.Instances = "" // the engine then chooses the kind of instance for the module
		return plugindir.EngineConfig(h), "with --root, the script starts without a configuration; if it needs one, use --no-start"
	}
	f := invokeFlags{job: job}
	c, h, err := loadHandler(g, f, module)
	if err == nil && c != nil {
		return plugindir.EngineConfig(h), ""
	}
	if err != nil {
		log.Warn("the configuration cannot be used, so the module starts without its settings and limits: " + err.Error())
	}
	hint = "if the script needs its configuration to start, use --no-start (" + cli.FirstLine(cmp.Or(err, config.ErrNoFile).Error()) + ")"
	if err == nil {
		return plugindir.EngineConfig(h), hint
	}
	sidecar, err := sidecarOf(config.Defaults(), module)
	if err == nil {
		h, err = handlerWith(config.Defaults(), f, module, sidecar)
	}
	if err != nil {
		return engine.Config{Job: job}, "the script started without its settings: " + cli.FirstLine(err.Error())
	}
	return plugindir.EngineConfig(h), hint
}

func printBuilt(g *cli.Globals, w io.Writer, b built) error {
	if g.JSON {
		return cli.JSONLine(w, b)
	}
	_, err := fmt.Fprintf(w, "%s: %d KiB, %s\n", b.Module, b.Size>>10, cli.Short(b.Digest))
	return err
}
