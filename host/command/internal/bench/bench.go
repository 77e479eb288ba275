// Package bench is the command bench. It runs a host in its own process and measures it.
package bench

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	_ "embed"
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

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/serve"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/scratch"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/builtin"
)

// benchHandler is the default handler. It adds up the bytes of its payload.
//
//go:embed handlers/sum.wasm
var benchHandler []byte

// benchJob is the job of benchHandler.
const benchJob = "sum"

// maxBench is the most messages in a benchmark. Each needs a sample of 32 bytes, and its number must fit into
// benchDigits.
const maxBench = 10_000_000

type flags struct {
	broker, queue, plugin, instances string
	size, payload, span, wait        string
	count, concurrency, rate         int
	ledger, page, results            bool
}

// NewCommand returns the command `bench`.
func NewCommand(g *cli.Globals) *cobra.Command {
	var f flags
	c := &cobra.Command{
		Use: "bench", Short: "Measure the speed of the host on a broker", Args: cobra.NoArgs,
		Long: "Measure how fast the host processes messages, and how long a message takes at a steady rate. The command\n" +
			"creates a new queue (bench-...) on the broker and deletes it at the end, also after Ctrl-C. It does not\n" +
			"touch other queues. Without --queue, it uses a temporary broker.",
		Example: `  guesthand bench
  guesthand bench --wait 200ms --concurrency 1000
  guesthand bench --queue default --count 50000 --size 4KiB
  guesthand bench --queue default --plugin plugins/orders.wasm --payload @order.json --json`,
		RunE: func(c *cobra.Command, _ []string) error {
			b, err := planBench(c.Context(), g, f, c.Flags().Changed)
			if err != nil {
				return err
			}
			r, err := b.run(c.Context())
			if err != nil {
				return err
			}
			if g.JSON {
				return cli.JSONLine(c.OutOrStdout(), r)
			}
			return r.print(c.OutOrStdout())
		},
	}
	fl := c.Flags()
	fl.StringVar(&f.broker, "broker", "embedded", "the temporary `broker`: memory or embedded")
	fl.StringVar(&f.queue, "queue", "", "use the broker, concurrency and lease of this `queue` in the configuration, "+
		"instead of --broker")
	fl.IntVar(&f.count, "count", 20_000, "the `number` of messages")
	fl.StringVar(&f.size, "size", "1KiB", "the payload's `size`")
	fl.StringVar(&f.payload, "payload", "", "the payload: `TEXT`, @FILE or @- for standard input, instead of --size")
	fl.StringVar(&f.plugin, "plugin", "", "run the module in this `FILE`, instead of one that adds up its payload; "+
		"[handlers.JOB] applies, except for kv and send")
	fl.StringVar(&f.instances, "instances", "", "`fresh|reuse|worker` (default the configuration's)")
	fl.IntVar(&f.concurrency, "concurrency", 0, "the `number` of runs at the same time (default the queue's, or 16)")
	fl.StringVar(&f.wait, "wait", "", "the handler posts its payload to a server that answers after this `duration`; "+
		"a --plugin finds its address in config.url")
	fl.IntVar(&f.rate, "rate", 500, "measure the latency at this `number` of messages a second, "+
		"but at most at half of the measured speed; 0 turns this off")
	fl.StringVar(&f.span, "for", "5s", "measure the latency for this `duration`")
	fl.BoolVar(&f.results, "results", false, "keep each result for its sender, as for a message from a client")
	fl.BoolVar(&f.ledger, "ledger", false, "record the runs in a ledger, as a host does by default")
	fl.BoolVar(&f.page, "page", false, "keep a dashboard open meanwhile")
	return c
}

// plan describes what to measure.
type plan struct {
	config  *config.Config // a copy with only the benchmark's queue and its broker
	queue   string         // the benchmark's queue
	release string         // the version of guesthand
	job     string
	wasm    []byte
	payload []byte
	count   int
	rate    int
	span    time.Duration
	page    bool
	ledger  bool
	results bool
	waits   time.Duration // how long the server takes that the handler calls; 0: there is no server
}

// planBench converts the flags to a plan, without connecting to anything.
func planBench(ctx context.Context, g *cli.Globals, f flags, given func(flag string) bool) (*plan, error) {
	b := &plan{queue: benchQueue(), release: g.Version, job: benchJob, wasm: benchHandler, count: f.count,
		rate: f.rate, page: f.page, ledger: f.ledger, results: f.results}
	usage := func(format string, args ...any) (*plan, error) {
		return nil, cli.Fail(cli.ExitUsage, "see: guesthand bench --help", fmt.Errorf(format, args...))
	}
	var err error
	switch {
	case g.Host != "":
		return usage("--host: a benchmark always starts its own host")
	case f.queue != "" && given("broker"):
		return usage("--queue already names the broker; leave out --broker")
	case f.broker != "memory" && f.broker != "embedded":
		return usage("broker: %q is neither memory nor embedded; "+
			"for another broker, name one of its queues with --queue", f.broker)
	case f.instances != "" && !slices.Contains(builtin.Names(), f.instances):
		names := builtin.Names()
		return usage("instances: %q is not %s or %s", f.instances, strings.Join(names[:len(names)-1], ", "), names[len(names)-1])
	case f.count < 1 || f.count > maxBench:
		return usage("count: %d is not from 1 to %d", f.count, maxBench)
	case f.rate < 0:
		return usage("rate: %d is negative", f.rate)
	case given("concurrency") && (f.concurrency < 1 || f.concurrency > 10_000):
		return usage("concurrency: %d is not from 1 to 10000", f.concurrency)
	case given("payload") && given("size"):
		return usage("--payload already has a size; leave out --size")
	}
	if b.span, err = config.ParseDuration(f.span); err != nil || b.span <= 0 || b.span > time.Hour {
		return usage("for: %q is not a duration of up to 1h; write 500ms, 10s or 5m", f.span)
	}
	if b.rate*int(b.span/time.Millisecond)/1000 > maxBench {
		return usage("rate and for: more than %d messages", maxBench)
	}
	if f.wait != "" {
		if b.waits, err = config.ParseDuration(f.wait); err != nil || b.waits <= 0 || b.waits > 10*time.Second {
			return usage("wait: %q is not a duration of up to 10s; write 200ms or 1s", f.wait)
		}
		b.job, b.wasm = "post", postHandler
	}
	if b.payload, err = f.bytes(ctx, given("payload")); err != nil {
		return nil, err
	}
	if f.plugin != "" {
		b.job = strings.TrimSuffix(filepath.Base(f.plugin), ".wasm")
		if b.wasm, err = bounded.Module.Read(f.plugin); err != nil {
			return nil, cli.Fail(cli.ExitUsage, "", err)
		}
		if !config.ValidJob(b.job) {
			return usage("plugin: %q is not a valid name for a job; rename the file", b.job)
		}
	}
	b.config, err = benchConfig(g, f, b)
	return b, err
}

func benchQueue() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return "bench-" + hex.EncodeToString(b[:])
}

func (f flags) bytes(ctx context.Context, given bool) ([]byte, error) {
	if given {
		return cli.ReadPayload(ctx, f.payload, cli.ForHandlers)
	}
	n, err := config.ParseSize(f.size)
	if err == nil && n > 1<<30 {
		err = fmt.Errorf("%s is over 1GiB", f.size)
	}
	if err != nil {
		return nil, cli.Fail(cli.ExitUsage, "", fmt.Errorf("size: %w", err))
	}
	return bytes.Repeat([]byte("x"), int(n)), nil
}

// userConfig returns the user's configuration, or the defaults. On a temporary broker, only the job's own secrets are needed.
func userConfig(g *cli.Globals, f flags, job string) (*config.Config, error) {
	if f.queue != "" {
		return g.Load()
	}
	c, err := g.LoadIfThere()
	if err != nil {
		return nil, err
	}
	return cmp.Or(c, config.Defaults()).ForHandler(job, nil)
}

// benchConfig returns the user's configuration, or the defaults, with the benchmark's queue as the only one. It
// removes all settings that could affect other queues.
func benchConfig(g *cli.Globals, f flags, b *plan) (*config.Config, error) {
	from, err := userConfig(g, f, b.job)
	if err != nil {
		return nil, err
	}
	c := *from
	q := config.Queue{Broker: "bench", Concurrency: 16, Lease: 30 * time.Second}
	c.Brokers = map[string]config.Broker{"bench": {Name: "bench", Driver: f.broker, Kind: g.KindOf(f.broker), Settings: drivers.Settings{}}}
	c.Store = config.Store{}
	if f.queue != "" {
		if q, err = benchQueueOf(from, f.queue); err != nil {
			return nil, err
		}
		c.Brokers, c.Store = benchBrokers(from, q.Broker), from.Store
		c.Store.Handlers = false // the benchmark must not get the deployed handlers
		if !c.Brokers[q.Broker].NeedsStore() {
			c.Store = config.Store{}
		}
	}
	q.Name, q.Create, q.Handler, q.Jobs, q.Serves = b.queue, true, b.job, nil, nil
	if f.concurrency > 0 {
		q.Concurrency = f.concurrency
	}
	c.Queues = map[string]config.Queue{b.queue: q}
	c.Handlers = map[string]config.Handler{}
	if h, ok := from.Handlers[b.job]; ok && f.plugin != "" {
		h.Send, h.KV, h.Retry = nil, nil, nil
		c.Handlers[b.job] = h
	}
	if f.instances != "" {
		c.Limits.Default.Instances = f.instances
		c.Limits.AutoInstances = false
		if h, ok := c.Handlers[b.job]; ok {
			h.Instances = f.instances
			c.Handlers[b.job] = h
		}
	}
	if h, err := c.Handler(b.job, nil); err == nil && len(b.payload) > h.Payload {
		return nil, cli.Fail(cli.ExitUsage, "to change the limit, set payload under [handlers.JOB]",
			fmt.Errorf("payload of %d bytes is over the limit of %d", len(b.payload), h.Payload))
	}
	for name, b := range c.Brokers { // other hosts need not know of the benchmark
		kind := *b.Kind
		kind.Alone = func(drivers.Settings) bool { return true }
		b.Kind = &kind
		c.Brokers[name] = b
	}
	c.Drain, c.Events, c.OnDead, c.TrustSidecars, c.Schedules = 2*time.Second, "", "", false, nil
	c.Admin, c.Trace = config.Admin{}, config.Trace{Sample: 1}
	return &c, nil
}

// benchQueueOf returns the settings of a configured queue without its names on the broker. RabbitMQ's type of queue
// is listed among the names and stays.
func benchQueueOf(c *config.Config, name string) (q config.Queue, err error) {
	q, ok := c.Queues[name]
	if !ok {
		return q, cli.Fail(cli.ExitUsage, "", &host.UnknownQueueError{Name: name, Known: slices.Sorted(maps.Keys(c.Queues))})
	}
	kind, ok := q.Names["type"]
	q.Names = nil
	if ok {
		q.Names = map[string]string{"type": kind}
	}
	q.Retry = nil
	return q, nil
}

// benchBrokers returns the queue's broker and the one of [store].
func benchBrokers(c *config.Config, broker string) map[string]config.Broker {
	all := map[string]config.Broker{}
	for _, name := range []string{broker, c.Store.Broker} {
		if b, ok := c.Brokers[name]; ok {
			b.Settings = maps.Clone(b.Settings)
			delete(b.Settings, "listen") // keep producers out
			all[name] = b
		}
	}
	return all
}

// run runs the benchmark in a temporary directory.
func (b *plan) run(ctx context.Context) (r *Report, err error) {
	dir, err := scratch.MakeDir("guesthand-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	defer serve.SpareCollector(0)() // as run does
	if b.waits > 0 {
		stop, serveErr := b.serve()
		if serveErr != nil {
			return nil, serveErr
		}
		defer func() { err = errors.Join(err, stop()) }()
	}
	if err := b.writeFiles(dir); err != nil {
		return nil, err
	}
	r, err = b.measure(ctx)
	if err != nil && ctx.Err() != nil {
		return nil, cli.Fail(cli.ExitNotFine, "", fmt.Errorf("stopped: %w", err))
	}
	return r, err
}

// writeFiles writes the plan's files into a directory.
func (b *plan) writeFiles(dir string) error {
	c := b.config
	c.Dir, c.Data, c.Plugins = dir, filepath.Join(dir, "data"), filepath.Join(dir, "plugins")
	c.Ledger.Driver, c.Ledger.Path = "none", filepath.Join(dir, "ledger.db")
	if b.ledger {
		c.Ledger.Driver = "sqlite"
	}
	if own, ok := c.Brokers["bench"]; ok && own.Driver == "embedded" && own.Dir() == "" {
		own.Settings["dir"] = filepath.Join(dir, "broker")
	}
	if err := os.Mkdir(c.Plugins, 0o700); err != nil {
		return err
	}
	file := filepath.Join(c.Plugins, b.job+".wasm")
	if err := os.WriteFile(file, b.wasm, 0o600); err != nil {
		return err
	}
	old := time.Now().Add(-time.Minute) // old enough for the host to load at once
	return os.Chtimes(file, old, old)
}

// open opens the host and loads the handler. It does not process messages yet.
func (b *plan) open(ctx context.Context, m *meter) (*host.Host, benchModule, error) {
	broker := b.config.Brokers[b.config.Queues[b.queue].Broker]
	broker.Kind = m.wrap(*broker.Kind)
	b.config.Brokers[broker.Name] = broker
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: serve.Readable}))
	// An endpoint in the environment would cost time, and get a span for each run of the benchmark.
	if err := os.Setenv("OTEL_SDK_DISABLED", "true"); err != nil {
		return nil, benchModule{}, err
	}
	h, err := host.New(ctx, host.Options{Config: b.config, Logger: log, Version: b.release, Compiler: cli.CompilerProcess,
		OtherCacheDir: cli.UserCacheDir()})
	if err != nil {
		return nil, benchModule{}, err
	}
	if err := h.Load(ctx); err != nil {
		return nil, benchModule{}, errors.Join(err, h.Close(context.WithoutCancel(ctx)))
	}
	all, err := h.Handlers(ctx)
	if err == nil && (len(all) != 1 || all[0].Digest == "") {
		text := "not loaded"
		if len(all) == 1 {
			text = all[0].Error
		}
		err = cli.Fail(cli.ExitUsage, "guesthand inspect explains a module", fmt.Errorf("%s.wasm: %s", b.job, text))
	}
	if err != nil {
		return nil, benchModule{}, errors.Join(err, h.Close(context.WithoutCancel(ctx)))
	}
	s := all[0]
	return h, benchModule{Job: s.Job, Digest: s.Digest, Size: s.Size, Dialect: string(s.Dialect), Instances: string(s.Instances)}, nil
}

// print prints the report as text.
func (r *Report) print(w io.Writer) error {
	fmt.Fprintf(w, "broker      %s (%s), ledger %s\n", r.Driver, r.Broker, onOff(r.Ledger))
	fmt.Fprintf(w, "handler     %s, %s, instances %s, %d bytes, %s\n", r.Handler.Job, r.Handler.Dialect, r.Handler.Instances, r.Handler.Size, cli.Short(r.Handler.Digest))
	fmt.Fprintf(w, "machine     %s, %d CPUs, %s/%s, %s, load %s\n", cli.OrDash(r.Machine.CPU), r.Machine.CPUs, r.Machine.OS, r.Machine.Arch, r.Machine.Go, cli.OrDash(r.Machine.Load))
	waits := ""
	if r.WaitMillis > 0 {
		waits = fmt.Sprintf(", each waits %g ms for a server", r.WaitMillis)
	}
	fmt.Fprintf(w, "messages    %d of %d bytes, %d runs at the same time%s\n\n", r.Count, r.SizeBytes, r.Concurrency, waits)
	fmt.Fprintf(w, "enqueue     %.0f/s\n", r.Enqueue.PerSecond)
	fmt.Fprintf(w, "drain       %.0f/s\n", r.Drain.PerSecond)
	fmt.Fprintf(w, "a message   CPU %s us, %.1f allocations, %.0f bytes, including an embedded broker\n", optional(r.Drain.CPUMicros), r.Drain.Allocs, r.Drain.AllocBytes)
	if r.Drain.Memory > 0 {
		fmt.Fprintf(w, "memory      %d MiB at most\n", r.Drain.Memory>>20)
	}
	fmt.Fprintf(w, "its stages  receive %.1f us, run %.1f us, settle %.1f us\n", r.Drain.ReceiveMicros, r.Drain.RunMicros, r.Drain.SettleMicros)
	if r.Latency == nil {
		return nil
	}
	fmt.Fprintf(w, "\nat %.0f/s for %.1f s, in ms\n", r.Latency.PerSecond, r.Latency.Seconds)
	return cli.Table(w, "FROM-TO P50 P90 P99 MAX", func(add func(...any)) {
		for _, row := range []struct {
			name string
			t    times
		}{{"enqueue-receive", r.Latency.EnqueueToReceive}, {"enqueue-start", r.Latency.EnqueueToStart}, {"start-settled", r.Latency.StartToSettled}} {
			add(row.name, row.t.P50, row.t.P90, row.t.P99, row.t.Max)
		}
	})
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

func optional(v *float64) string {
	if v == nil {
		return "-"
	}
	return fmt.Sprintf("%.1f", *v)
}
