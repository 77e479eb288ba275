// Package setup has the commands that examine and prepare an installation: check, migrate and cluster. They use the
// configuration and the brokers directly.
package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/base/perms"
	"github.com/guesthand/guesthand/host/internal/build/limits"
	settings "github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/keys"
	"github.com/guesthand/guesthand/host/internal/fleet/vet"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Finding is one line of output.
type Finding struct {
	Kind  string `json:"kind"` // config, plugin, broker, queue, data, database, history, system
	Name  string `json:"name"`
	Level string `json:"level"` // ok, warning, error
	Text  string `json:"text"`
}

// NewCheck returns the command `check`.
func NewCheck(g *cli.Globals) *cobra.Command {
	var offline bool
	c := &cobra.Command{
		Use: "check", Short: "Check the configuration, the plug-ins, the brokers and the databases", Args: cobra.NoArgs,
		Long: "Load the configuration and all plug-ins, connect to the brokers, and compare the brokers' limits with\n" +
			"the retry policies. Connect to the databases, and try the inbox where a handler needs it.\n" +
			"The exit status is 1 if there are errors, and 0 if there are only warnings.\n" +
			"Like run, this creates missing queues on the brokers. It does not update the tables of PostgreSQL.\n\n" +
			"--offline is for a machine that is not the host, such as a CI runner. It checks the configuration, the\n" +
			"modules and their sidecars, but reads no secret, connects to no server and leaves the data directory alone.\n" +
			"A variable, certificate or folder that this machine lacks is then only a warning. A module whose start\n" +
			"needs any of these is compiled, but not started.",
		RunE: func(c *cobra.Command, _ []string) error { return check(c.Context(), g, c.OutOrStdout(), offline) },
	}
	c.Flags().BoolVar(&offline, "offline", false, "check only the configuration and the modules, without secrets or servers")
	return c
}

func check(ctx context.Context, g *cli.Globals, out io.Writer, offline bool) error {
	find := findings
	if offline {
		find = offlineFindings
	}
	fs, err := find(ctx, g)
	var bad *config.Error
	if errors.As(err, &bad) && g.JSON {
		if err := printFindings(out, true, issues(bad)); err != nil {
			return err
		}
		return cli.Fail(cli.ExitUsage, "", nil)
	}
	if err != nil {
		return err
	}
	if err := printFindings(out, g.JSON, fs); err != nil {
		return err
	}
	if slices.ContainsFunc(fs, func(f Finding) bool { return f.Level == "error" }) {
		return cli.ErrNotFine
	}
	return nil
}

func printFindings(w io.Writer, asJSON bool, fs []Finding) error {
	if asJSON {
		return cli.JSONLines(w, fs)
	}
	var sections []string
	err := cli.Table(w, "LEVEL KIND NAME TEXT", func(add func(...any)) {
		for _, f := range fs {
			if section, ok := strings.CutPrefix(f.Text, limits.Heading); ok {
				sections = append(sections, section)
				f.Text = "the module needs higher limits: put the lines below into the configuration"
			}
			if section, ok := strings.CutPrefix(f.Text, additionsHeading); ok {
				sections = append(sections, section)
				f.Text = "the program needs more configuration: add the lines below"
			}
			add(f.Level, f.Kind, f.Name, strings.ReplaceAll(f.Text, "\n", "; "))
		}
	})
	if err == nil && len(sections) > 0 {
		_, err = fmt.Fprintf(w, "\n%s\n", strings.Join(sections, "\n\n"))
	}
	return err
}

func issues(bad *config.Error) []Finding {
	fs := make([]Finding, len(bad.Issues))
	for i, is := range bad.Issues {
		fs[i] = Finding{"config", is.Key, "error", is.String()}
	}
	return fs
}

// configFindings describes a configuration that has no mistakes.
func configFindings(c *config.Config) []Finding {
	fs := []Finding{{"config", c.File, "ok", fmt.Sprintf("brokers: %d, queues: %d", len(c.Brokers), len(c.Queues))}}
	for _, w := range c.Warnings {
		fs = append(fs, Finding{"config", w.Key, "warning", w.String()})
	}
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		if why := settings.Unshared(c, name); why != "" {
			level := "warning"
			if c.Store.Broker == "" { // nothing looks shared then, because pauses are refused
				level = "ok"
			}
			fs = append(fs, Finding{"queue", name, level, "pauses, cancellations, erasures, limits and deploys reach no other host, because " + why})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Plans)) {
		p := c.Plans[name].Handler
		facts := append([]string{"timeout " + config.FormatDuration(p.Timeout), "memory " + config.FormatSize(p.Memory)}, host.Grants(p)...)
		fs = append(fs, Finding{"config", "plans." + name, "ok", "at most: " + strings.Join(facts, ", ")})
	}
	return fs
}

func findings(ctx context.Context, g *cli.Globals) ([]Finding, error) {
	c, err := g.Load()
	if err != nil {
		return nil, err
	}
	quiet := slog.New(slog.DiscardHandler)
	jobs, found, err := checkPlugins(ctx, c, quiet)
	if err != nil {
		return nil, err
	}
	fs := slices.Concat(configFindings(c), checkSystem(c), found)
	fs = append(fs, checkQueues(ctx, c, jobs, quiet)...)
	handlers := slices.AppendSeq(slices.Collect(maps.Values(jobs)), maps.Values(c.Handlers)) // also those without a module yet
	fs = append(fs, checkDatabases(ctx, c, handlers, quiet)...)
	fs = append(fs, checkHistory(ctx, c, false)...)
	fs = append(fs, checkServers(ctx, c, handlers, fs)...)
	for _, text := range slices.Concat(host.Exposed(c), vet.Reach(c, jobs)) {
		fs = append(fs, Finding{"config", c.File, "warning", text})
	}
	return fs, nil
}

// checkPlugins loads the plug-in directory and returns the handlers that can run, by job.
func checkPlugins(ctx context.Context, c *config.Config, log *slog.Logger) (map[string]config.Handler, []Finding, error) {
	resources, err := host.OpenResources(c, log)
	if err != nil {
		return nil, nil, err
	}
	defer resources.Close()
	home := func(h config.Handler) (engine.Home, error) { return cli.TrialHome(ctx, resources, h, false, log) }
	e, err := engine.New(engine.Options{CacheDir: host.CacheDir(c), OtherCacheDir: cli.UserCacheDir(), Logger: log,
		Compiler: cli.CompilerProcess})
	if err != nil {
		return nil, nil, err
	}
	defer e.Close(ctx)
	needed := limitsCheck{engine: e, config: c}
	d, err := plugindir.Open(plugindir.Options{Dir: c.Plugins, Load: needed.load, Config: func() *config.Config { return c },
		Home: home, Logger: log, OnChange: needed.noteChange, Engine: e, OnDemand: true})
	if err != nil {
		return nil, []Finding{{"plugin", c.Plugins, "error", err.Error()}}, nil
	}
	defer d.Close()
	var fs []Finding
	deployed, err := shipping.Deployed(ctx, c)
	if err != nil {
		fs = append(fs, Finding{"plugin", shipping.Dir(c), "warning", "the deployed versions are not checked: " + err.Error()})
	}
	for job, a := range deployed {
		d.Assign(job, a)
	}
	if err := d.Load(ctx); err != nil {
		return nil, nil, err
	}
	if _, err := perms.PrivateDir(host.CacheDir(c)); err != nil { // the engine then works without a cache
		fs = append(fs, Finding{"plugin", host.CacheDir(c), "warning", "compiled modules are not cached: " + err.Error()})
	}
	if why := engine.Slow(); why != "" {
		fs = append(fs, Finding{"plugin", c.Plugins, "warning", why})
	}
	for _, s := range d.Status() {
		if deployed[s.Job] != nil {
			s.File = s.Job + " (deployed)"
		}
		fs = append(fs, checkModule(ctx, &needed, d, s)...)
	}
	jobs := d.Handlers()
	return jobs, slices.Concat(fs, checkFiles(c, d), checkSenders(c, jobs)), nil
}

// checkModule describes a module that the directory has tried to load.
func checkModule(ctx context.Context, needed *limitsCheck, d *plugindir.Directory, s plugindir.Status) []Finding {
	fs := []Finding{{"plugin", s.File, "ok", fmt.Sprintf("%s, %s", s.Dialect, cli.Short(s.Digest))}}
	if s.Error != "" {
		fs = []Finding{{"plugin", s.File, "error", s.Error}}
	}
	for _, warning := range []string{s.Warning, s.NoImage} {
		if warning != "" {
			fs = append(fs, Finding{"plugin", s.File, "warning", warning})
		}
	}
	return slices.Concat(fs, needed.of(ctx, d, s), checkProgram(ctx, needed.config, d, s))
}

// checkFiles warns of files that the directory ignores, and of configured handlers that have no file.
func checkFiles(c *config.Config, d *plugindir.Directory) (fs []Finding) {
	for _, note := range d.Notes() {
		fs = append(fs, Finding{"plugin", c.Plugins, "warning", note})
	}
	files := d.Status() // including the refused ones
	for _, job := range slices.Sorted(maps.Keys(c.Handlers)) {
		if !slices.ContainsFunc(files, func(s plugindir.Status) bool { return s.Job == job }) {
			fs = append(fs, Finding{"plugin", job, "warning",
				fmt.Sprintf("[handlers.%s] is configured, but there is no %s.wasm in %s%s", job, job, c.Plugins, norDeployed(c))})
		}
	}
	return fs
}

// norDeployed continues a text about a missing file.
func norDeployed(c *config.Config) string {
	if !c.Store.Handlers {
		return ""
	}
	return ", and this host has not got a deployed version yet"
}

// checkSenders warns of schedules and webhooks whose job has no handler. A misspelt one would only show with its first message.
func checkSenders(c *config.Config, jobs map[string]config.Handler) (fs []Finding) {
	var all []settings.Sender
	for _, name := range slices.Sorted(maps.Keys(c.Schedules)) {
		all = append(all, settings.Sender{Section: "schedules." + name, Queue: c.Schedules[name].Queue, Job: c.Schedules[name].Job})
	}
	for _, s := range append(all, settings.Senders(c)...) {
		q := c.Queues[s.Queue]
		job := q.Route(s.Job)
		if _, ok := jobs[job]; !ok {
			fs = append(fs, Finding{"plugin", job, "warning",
				fmt.Sprintf("[%s] needs %s.wasm, which is not in %s%s", s.Section, job, c.Plugins, norDeployed(c))})
		}
	}
	return fs
}

// checkQueues opens every queue and compares the broker's limits with the retry policies.
func checkQueues(ctx context.Context, c *config.Config, jobs map[string]config.Handler, log *slog.Logger) (fs []Finding) {
	client, err := cli.DialHost(ctx, c.Data)
	running := err == nil
	opening := c
	if running {
		opening, fs = checkRunningQueues(ctx, c, client)
	}
	visit := drivers.OpenOptions{Worker: host.WorkerName(), Logger: log, Visit: true}
	// This opens the consumers too, because they have limits of their own.
	brokers := host.NewBrokers(opening, visit, drivers.QueueOptions{KeepSettings: true})
	defer func() {
		if err := brokers.Close(context.WithoutCancel(ctx)); err != nil {
			fs = append(fs, Finding{"broker", "", "warning", "close: " + err.Error()})
		}
	}()
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		q := c.Queues[name]
		if running && needsEmbedded(c, c.Brokers[q.Broker]) {
			fs = append(fs, Finding{"queue", name, "ok", "not checked, because the running host is using the embedded broker; " +
				"the host checked it at its start"})
			if c.Brokers[q.Broker].Driver == "embedded" {
				for _, text := range vet.Sizes(c, name, embeddedPayload) {
					fs = append(fs, Finding{"queue", name, "warning", text})
				}
			}
			continue
		}
		dq, err := brokers.Queue(ctx, name)
		var away *host.UnreachableError
		if err != nil && q.Create && !opening.Queues[name].Create && !errors.As(err, &away) {
			fs = append(fs, Finding{"queue", name, "warning", "not checked, and not created beside the running host: " + err.Error()})
			continue
		}
		if err != nil {
			fs = append(fs, Finding{"queue", name, "error", err.Error()})
			continue
		}
		info := dq.Info()
		fs = append(fs, Finding{"queue", name, "ok",
			fmt.Sprintf("broker %s, lease %s, %s", q.Broker, info.Lease, c.Policy(name, jobs[q.Handler]))})
		warnings, err := host.CheckQueue(c, name, info, jobs)
		for _, text := range warnings {
			fs = append(fs, Finding{"queue", name, "warning", text})
		}
		if err != nil {
			fs = append(fs, Finding{"queue", name, "error", err.Error()})
		}
		for _, f := range info.Findings {
			fs = append(fs, Finding{"queue", name, levelOf(f), f.Text})
		}
		if c.Results.Keep > 0 && c.Brokers[c.BucketBroker(name)].NeedsStore() {
			fs = append(fs, Finding{"queue", name, "ok",
				"results are kept only on the host that ran the message; for several hosts, name a broker under [store]"})
		}
		switch _, exists := jobs[q.Handler]; {
		case exists || q.Handler == "":
		case c.Store.Handlers: // a host that has never run cannot know what the store has
			fs = append(fs, Finding{"queue", name, "warning",
				fmt.Sprintf("it receives nothing until this host has got its handler %s from the store", q.Handler)})
		default:
			fs = append(fs, Finding{"queue", name, "error",
				fmt.Sprintf("its handler %s does not exist, so the queue would receive nothing", q.Handler)})
		}
	}
	fs = append(fs, checkReplicas(ctx, c, brokers)...)
	fs = append(fs, checkBuckets(ctx, c, visit, jobs)...)
	switch {
	case !keys.InUse(c, jobs):
	case running && hasEmbeddedStore(c):
		fs = append(fs, checkKeysOfHost(ctx, client)...)
	default:
		fs = append(fs, checkKeys(ctx, c, brokers, jobs)...)
	}
	if running { // it has the embedded broker
		fs = append(fs, checkRefused(ctx, c, client, jobs)...)
		return append(fs, checkData(ctx, c, nil, jobs)...)
	}
	return append(fs, checkData(ctx, c, brokers, jobs)...)
}

// embeddedPayload is the drivers.Info.MaxPayload of the embedded broker, which only one process can open.
const embeddedPayload = 9<<20 - 16<<10

// hostWait is how long a check waits for the running host.
const hostWait = 10 * time.Second

// checkRefused names the modules that load here, but not in the running host. Only that host can tell, for example,
// that its broker has journals whose key is missing. These are warnings, because the cause may be gone at the next reload.
func checkRefused(ctx context.Context, c *config.Config, client *admin.Client, jobs map[string]config.Handler) (fs []Finding) {
	ctx, cancel := context.WithTimeout(ctx, hostWait)
	defer cancel()
	all, err := client.Handlers(ctx)
	if err != nil {
		return []Finding{{"plugin", c.Plugins, "warning", "the running host does not list its handlers: " + err.Error()}}
	}
	for _, s := range all {
		if _, loads := jobs[s.Job]; loads && s.Error != "" {
			fs = append(fs, Finding{"plugin", s.File, "warning", "the running host has refused it: " + s.Error})
		}
	}
	return fs
}

func levelOf(f drivers.Finding) string {
	if f.Warning {
		return "warning"
	}
	return "ok"
}

// checkData names the files of the data directory that would stop a host or its durable handlers.
func checkData(ctx context.Context, c *config.Config, brokers *host.Brokers, jobs map[string]config.Handler) (fs []Finding) {
	warnings, errs := host.CheckData(ctx, c, brokers, jobs)
	for _, text := range warnings {
		fs = append(fs, Finding{"data", c.Data, "warning", text})
	}
	for _, err := range errs {
		fs = append(fs, Finding{"data", c.Data, "error", err.Error()})
	}
	return fs
}

// checkReplicas names what stops when one node of a cluster does.
func checkReplicas(ctx context.Context, c *config.Config, brokers *host.Brokers) (fs []Finding) {
	for _, name := range slices.Sorted(maps.Keys(c.Brokers)) {
		if c.Brokers[name].Driver != "nats" {
			continue
		}
		few, err := brokers.Replicate(ctx, name, true)
		if err != nil {
			fs = append(fs, Finding{"broker", name, "error", err.Error()})
			continue
		}
		for _, r := range few {
			fs = append(fs, Finding{"broker", name, "warning", fmt.Sprintf("stream %s has %d of %d replicas, so it stops when "+
				"one node does; %s adds replicas", r.Name, r.Has, r.Wanted, hint.Command("guesthand migrate", name))})
		}
	}
	return fs
}

// needsEmbedded reports whether a broker, or its [store], is embedded. Only one process can open such a broker.
func needsEmbedded(c *config.Config, b config.Broker) bool {
	return b.Driver == "embedded" || b.NeedsStore() && c.Brokers[c.Store.Broker].Driver == "embedded"
}
