package author

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	internalconfig "github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
)

type invokeFlags struct {
	job, queue, subject, payload, timeout, deadLetter string
	headers, signals                                  []string
	attempt                                           int
	commit, profile                                   bool
}

// NewInvoke returns the command `invoke`.
func NewInvoke(g *cli.Globals) *cobra.Command {
	var f invokeFlags
	var save sampleSaver
	c := &cobra.Command{
		Use: "invoke m.wasm", Short: "Run one message through a module, without a broker", Args: cobra.ExactArgs(1),
		Long: "Run one message through a module as the host would, and print the outcome. If there is a configuration,\n" +
			"its section [handlers.JOB] applies, and only that handler's secrets are needed. The exit status is 0 for\n" +
			"success, 1 for any other outcome, and 2 if the module cannot be loaded. A durable handler has no journal\n" +
			"here, and skips its long sleeps." + rollBackHelp + saveHelp,
		Example: `  guesthand invoke plugins/orders.wasm --payload '{"id": 1}'
  guesthand invoke plugins/orders.wasm --dead-letter dead.json
  guesthand invoke orders.wasm --payload '{"id": 2}' --save second.json`,
		RunE: func(c *cobra.Command, args []string) error {
			return invoke(c.Context(), g, c.OutOrStdout(), args[0], f, save)
		},
	}
	f.declare(c)
	c.Flags().StringVar(&save.name, "save", "", "save the message and its answers as the sample `NAME` in the folder payloads")
	c.Flags().StringSliceVar(&save.redact, "redact", nil, "`fields` and headers whose values --save must not store")
	c.Flags().StringSliceVar(&save.keep, "keep", nil, fmt.Sprintf(keepUsage, "--save"))
	return c
}

func (f *invokeFlags) declare(c *cobra.Command) {
	fl := c.Flags()
	fl.StringVar(&f.job, "job", "", "the `job`'s name (default the file's, without .wasm)")
	fl.StringVar(&f.queue, "queue", "", "the `name` of the queue that the message comes from (default invoke)")
	fl.StringVar(&f.subject, "subject", "", "the message's `subject` or routing key, or the job that it names (default the job)")
	fl.StringVar(&f.payload, "payload", "", "the payload: `TEXT`, @FILE or @- for standard input")
	fl.StringArrayVar(&f.headers, "header", nil, "a header `NAME=VALUE`; may be repeated")
	fl.IntVar(&f.attempt, "attempt", 1, "the `number` of the attempt; earlier attempts count as failures")
	fl.StringVar(&f.timeout, "timeout", "", "end the run after this `duration`, instead of the handler's timeout")
	fl.StringVar(&f.deadLetter, "dead-letter", "", "run the dead letter in this `FILE`, the output of dead show --json; - is standard input")
	fl.StringArrayVar(&f.signals, "signal", nil, "a signal `NAME=PAYLOAD` that a durable handler gets at once; may be repeated")
	commitFlag(c, &f.commit)
}

// Invocation is what invoke --json prints.
type Invocation struct {
	Outcome      string  `json:"outcome"`
	Cause        string  `json:"cause"`
	Code         int     `json:"code"`
	DelayMS      int64   `json:"delay_ms"`
	Error        string  `json:"error"`
	Result       string  `json:"result"`
	ResultBase64 string  `json:"result_base64"`
	DurationMS   float64 `json:"duration_ms"` // excludes the start, which a host runs only once
	StartMS      float64 `json:"start_ms"`
	MemoryBytes  uint64  `json:"memory_bytes"`
	Dialect      string  `json:"dialect"`
	Digest       string  `json:"digest"`
	// Sends are the messages that the handler sent. A host sends them only after a success, unless they leave at once.
	Sends []standin.Send `json:"sends"`
	// Database is nil unless the handler has a database.
	Database *databaseUse `json:"database,omitempty"`

	sendsKept bool // whether a host would send the messages even after a failure
}

func invoke(ctx context.Context, g *cli.Globals, out io.Writer, file string, f invokeFlags, save sampleSaver) error {
	save.dir = filepath.Join(filepath.Dir(file), "payloads")
	if err := save.check(); err != nil { // before the run, which may have effects
		return cli.Fail(cli.ExitUsage, "", err)
	}
	m, in, err := f.open(ctx, g, file)
	if err != nil {
		return err
	}
	defer m.close()
	if save.name != "" {
		in.Record = new(engine.Record)
		in.Sample = true
	}
	r, used, err := m.run(ctx, in, f.commit)
	if err != nil {
		return err
	}
	err = printInvocation(g, out, m.Info(), r, used)
	save.letter, save.members = f.deadLetter != "", in.members
	switch {
	case save.name == "":
		return err
	case err != nil && !(save.letter && errors.Is(err, cli.ErrNotFine)):
		fmt.Fprintln(os.Stderr, "note: nothing is saved, because --save takes only a dead letter, or a message that succeeds")
		return err
	}
	return cmp.Or(save.write(*in.Record, m.handler), err)
}

// open loads the module, and builds the message that the flags describe. The caller must close the module.
func (f invokeFlags) open(ctx context.Context, g *cli.Globals, file string) (m *localModule, in message, err error) {
	if f.job == "" {
		f.job = strings.TrimSuffix(filepath.Base(file), ".wasm")
	}
	c, handler, err := loadHandler(g, f, file)
	if err != nil {
		return nil, in, err
	}
	in, err = f.input(ctx, c, handler)
	if err != nil {
		return nil, in, err
	}
	if len(in.Payload) > handler.Payload {
		return nil, in, cli.Fail(cli.ExitNotFine, "the host would not run it; to change the limit, set payload under [handlers.JOB]",
			fmt.Errorf("payload of %d bytes is over the limit of %d", len(in.Payload), handler.Payload))
	}
	log := slog.New(plainLog{w: os.Stderr, level: slog.LevelDebug})
	in.Logger = log
	o := engineOptions(c, log)
	o.Profile = f.profile
	m, err = openModule(ctx, file, c, handler, f.commit, o)
	return m, in, err
}

// sidecarOf returns the settings in the sidecar file beside a module, or nil if there is no such file.
func sidecarOf(c *config.Config, module string) (*config.Sidecar, error) {
	name := strings.TrimSuffix(module, ".wasm") + ".toml"
	b, err := bounded.Sidecar.Read(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, cli.Fail(cli.ExitUsage, "", err)
	}
	return internalconfig.SidecarFor(c, name, b)
}

// loadHandler returns the settings of the handler that a command runs, and the configuration, which is nil if there is none. It
// needs only that handler's secrets.
func loadHandler(g *cli.Globals, f invokeFlags, file string) (c *config.Config, h config.Handler, err error) {
	if c, err = g.LoadIfThere(); err != nil {
		return nil, h, err
	}
	sidecar, err := sidecarOf(cmp.Or(c, config.Defaults()), file)
	if err == nil && c != nil {
		c, err = c.ForHandler(routedJob(c, f.job, file), sidecar)
	}
	if err != nil {
		return nil, h, err
	}
	h, err = handlerWith(cmp.Or(c, config.Defaults()), f, file, sidecar)
	return c, h, err
}

// handlerWith returns the settings of a module whose sidecar is known, or nil.
func handlerWith(c *config.Config, f invokeFlags, file string, sidecar *config.Sidecar) (h config.Handler, err error) {
	f.job = routedJob(c, f.job, file)
	r, err := c.Resolve(f.job, sidecar)
	if err != nil {
		return h, err
	}
	others := func(w config.Issue) bool {
		return !strings.HasPrefix(strings.ReplaceAll(w.Key, `"`, ""), "handlers."+f.job+".")
	}
	for _, w := range append(slices.DeleteFunc(slices.Clone(c.Warnings), others), r.Warnings...) {
		slog.New(plainLog{w: os.Stderr, level: slog.LevelWarn}).Warn(w.String())
	}
	h = r.Handler
	if r.AutoInstances && h.Record == nil { // a host runs a recorded handler in fresh instances
		h.Instances = "" // the engine then chooses the kind of instance for the module
	}
	if f.timeout != "" {
		if h.Timeout, err = cli.Positive("timeout", f.timeout); err != nil {
			return h, err
		}
	}
	return h, nil
}

// routedJob returns the name of the handler whose settings apply to a job. That is the module file's name if a queue routes
// the job to that handler and the job has no settings of its own. Otherwise it is the job's name.
func routedJob(c *config.Config, job, file string) string {
	_, configured := c.Handlers[job]
	handler := strings.TrimSuffix(filepath.Base(file), ".wasm")
	for _, q := range c.Queues {
		if !configured && q.Route(job) == handler {
			return handler
		}
	}
	return job
}

func (f invokeFlags) input(ctx context.Context, c *config.Config, h config.Handler) (in message, err error) {
	if c == nil {
		c = config.Defaults()
	}
	in.Input = engine.Input{ID: uuid.NewString(), Job: f.job, Queue: cmp.Or(f.queue, "invoke"), EnqueuedAt: time.Now(),
		MaxAttempts: c.Policy("", h).MaxAttempts}
	in.Subject = f.subject
	if f.attempt < 1 {
		return in, cli.Fail(cli.ExitUsage, "", fmt.Errorf("attempt: %d is less than 1", f.attempt))
	}
	in.Tally = drivers.Tally{Failures: f.attempt - 1}
	in.signals = map[string]string{}
	for _, s := range f.signals {
		name, payload, _ := strings.Cut(s, "=")
		in.signals[name] = payload
	}
	if f.signals != nil && h.Durable == nil {
		return in, cli.Fail(cli.ExitUsage, "", fmt.Errorf("--signal needs durable = true under [handlers.%s]", f.job))
	}
	if f.deadLetter != "" {
		l, err := readLetter(f.deadLetter)
		if err != nil {
			return in, cli.Fail(cli.ExitUsage, "", err)
		}
		in.ID = l.ID
		in.Queue = l.Queue
		in.Subject = cmp.Or(f.subject, l.Subject, l.Job)
		in.EnqueuedAt = l.Enqueued
		in.Headers = l.Headers
		in.Payload = l.Payload
		in.Tally = l.Tally.Replayed()
		in.members = l.Members
		return in, nil
	}
	if in.Headers, err = cli.ReadHeaders(f.headers); err != nil {
		return in, err
	}
	in.Payload, err = cli.ReadPayload(ctx, f.payload, cli.ForHandlers)
	return in, err
}

func newInvocation(info engine.ModuleInfo, r engine.Result, used *databaseUse) Invocation {
	v := Invocation{Outcome: r.End.Word(), Cause: r.End.CauseWord(), Code: r.End.CodeOrNone(),
		DelayMS: r.End.Outcome.Delay.Milliseconds(), Error: runError(r.End), DurationMS: cli.Millis(r.Duration - r.Starting),
		MemoryBytes: r.Memory, Dialect: string(info.Dialect), Digest: info.Digest, Sends: standin.Sends(r.Sends), Database: used}
	v.StartMS = cli.Millis(r.Starting)
	v.sendsKept = r.KeepSends
	if utf8.Valid(r.Output) {
		v.Result = string(r.Output)
	} else {
		v.ResultBase64 = base64.StdEncoding.EncodeToString(r.Output)
	}
	return v
}

func printInvocation(g *cli.Globals, out io.Writer, info engine.ModuleInfo, r engine.Result, used *databaseUse) error {
	v := newInvocation(info, r, used)
	var err error
	if g.JSON {
		err = cli.JSONLine(out, v)
	} else {
		err = printInvocationText(out, v)
		printStack(out, r)
	}
	if err == nil && v.Outcome != abi.Success.String() {
		return cli.ErrNotFine
	}
	return err
}

// printStack prints where a run was when it trapped, or the host ended it. The handler has had no chance to log that.
func printStack(w io.Writer, r engine.Result) {
	indent := "  "
	switch r.End.Cause {
	case abi.Timeout, abi.Limit:
	case abi.Trap:
		indent = "  at "
	default:
		return
	}
	label := "stack"
	for line := range strings.Lines(r.Log) {
		if strings.HasPrefix(line, indent) {
			fmt.Fprintf(w, "%-9s %s\n", label, cli.Printable(strings.TrimSpace(line)))
			label = ""
		}
	}
}

func runError(e abi.End) string {
	if e.Text == "" {
		return e.Outcome.Text
	}
	return e.Text
}

func printInvocationText(w io.Writer, v Invocation) error {
	outcome := v.Outcome
	if v.DelayMS > 0 {
		outcome += " in " + (time.Duration(v.DelayMS) * time.Millisecond).String()
	}
	fmt.Fprintf(w, "outcome   %s (cause %s, code %d)\n", outcome, cli.OrDash(v.Cause), v.Code)
	if v.Error != "" {
		fmt.Fprintf(w, "error     %s\n", cli.Marked(v.Error))
	}
	fmt.Fprintf(w, "duration  %.3f ms\nstart     %.3f ms\n", v.DurationMS, v.StartMS)
	fmt.Fprintf(w, "memory    %d KiB\nmodule    %s, %s\n", v.MemoryBytes>>10, v.Dialect, cli.Short(v.Digest))
	switch {
	case v.ResultBase64 != "":
		fmt.Fprintf(w, "result    base64 %s\n", v.ResultBase64)
	case v.Result != "":
		fmt.Fprintf(w, "result    %s\n", cli.PrintableLines(v.Result))
	}
	printSends(w, v.Sends, func(s standin.Send) bool { return v.Outcome == abi.Success.String() || v.sendsKept || s.AtOnce })
	if v.Database != nil {
		v.Database.print(w)
	}
	return nil
}
