package author

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
	scriptwasm "github.com/guesthand/guesthand/host/internal/build/javascript/wasm"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// NewInspect returns the command `inspect`.
func NewInspect(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use: "inspect m.wasm", Short: "Explain a module, and why a host would refuse it", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			wasm, err := bounded.Module.Read(args[0])
			if err != nil {
				return cli.Fail(cli.ExitUsage, "", err)
			}
			e, err := userEngine(g, nil)
			if err != nil {
				return err
			}
			defer e.Close(context.WithoutCancel(c.Context()))
			info, err := e.Inspect(wasm)
			var refused *engine.RefusedError
			if err != nil && !errors.As(err, &refused) {
				return err
			}
			var startErr error
			if refused == nil {
				cfg, _ := startConfig(g, args[0], slog.New(slog.DiscardHandler)) // the function granted reports an invalid configuration
				if !cfg.Durable && cfg.Instances != engine.Worker {
					cfg.Instances = "" // show the kind of instance that the module gets by default
				}
				info, startErr = tryStart(c.Context(), e, wasm, info, cfg)
				if startErr != nil && c.Context().Err() != nil {
					return startErr
				}
				errors.As(startErr, &refused) // the engine refuses some modules only when it compiles them
			}
			if err := printInfo(g, c.OutOrStdout(), info, wasm, granted(g, args[0]), refused, startErr); err != nil {
				return err
			}
			if refused != nil {
				return cli.ErrNotFine
			}
			return nil
		},
	}
}

// tryStart starts the module as a host would, and adds the facts that only a start can show.
func tryStart(ctx context.Context, e *engine.Engine, wasm []byte, info engine.ModuleInfo,
	cfg engine.Config) (engine.ModuleInfo, error) {
	cfg.Memory = max(cfg.Memory, 64<<20, info.MinMemory)
	m, err := e.Load(ctx, wasm, cfg)
	if err != nil {
		return info, err
	}
	defer m.Close()
	if cfg.Instances != engine.Worker { // a worker instance cannot start without its servers
		err = m.Start(ctx)
	}
	started := m.Info()
	started.Warning = info.Warning // the warning must refer to the default limits
	return started, err
}

// Inspection is what inspect --json prints.
type Inspection struct {
	Digest       string         `json:"digest"`
	Size         int            `json:"size"`
	Dialect      string         `json:"dialect"`
	Entry        string         `json:"entry"`
	Imports      []string       `json:"imports"`
	Needs        []string       `json:"needs"`
	Granted      []string       `json:"granted,omitempty"` // what the configuration grants to the job with the file's name
	Exports      []string       `json:"exports"`
	MinMemory    uint64         `json:"min_memory"`
	MaxMemory    uint64         `json:"max_memory"`
	Sections     map[string]int `json:"sections"`
	Metered      bool           `json:"metered"`
	Note         string         `json:"note"`
	Warning      string         `json:"warning"`
	Instances    string         `json:"instances"`
	InstancesWhy string         `json:"instances_why"`
	StartMS      float64        `json:"start_ms"` // 0 if the module did not start
	StartError   string         `json:"start_error"`
	StartRandom  bool           `json:"start_random"` // whether the module read random numbers while starting
	StartClock   bool           `json:"start_clock"`  // whether the module read the clock while starting
	ImageBytes   uint64         `json:"image_bytes"`  // 0 without a memory image
	ImageKept    uint64         `json:"image_kept"`   // the bytes of the image's pages that are not all zero
	NoImage      string         `json:"no_image"`
	Warm         *warmStats     `json:"warm,omitempty"` // nil unless the module has samples
	Refused      string         `json:"refused"`
	Packages     []adapted.Use  `json:"packages,omitempty"` // the changes that the module's build has made to packages

	// Flattened is set for a file for WASI 0.2. Its imports show only what it may need, because toolchains import more than they use.
	Flattened string   `json:"flattened,omitempty"`
	MayNeed   []string `json:"may_need,omitempty"`

	WebAssembly []scriptwasm.Use `json:"webassembly,omitempty"` // the WebAssembly modules inside a script
}

func printInfo(g *cli.Globals, w io.Writer, m engine.ModuleInfo, wasm []byte, granted []string, refused *engine.RefusedError,
	startErr error) error {
	v := Inspection{Digest: m.Digest, Size: m.Size, Dialect: string(m.Dialect), Entry: m.Entry, Imports: orNone(m.Imports),
		Needs: needs(m.Imports, wasm), Exports: orNone(m.Exports),
		MinMemory: m.MinMemory, MaxMemory: m.MaxMemory, Sections: m.Sections, Metered: m.Metered, Note: m.Note, Warning: m.Warning,
		Instances: string(m.Instances), InstancesWhy: m.InstancesWhy, NoImage: m.NoImage, Granted: granted, Warm: warmStatsOf(m.Warm)}
	if m.Flattened != "" {
		v.Flattened, v.MayNeed = m.Flattened, mayNeed(m.Imports)
	}
	if m.Start != nil {
		v.StartMS = float64(m.Start.Took.Microseconds()) / 1000
		v.StartRandom = m.Start.DrewRandom
		v.StartClock = m.Start.ReadClock
	}
	if m.Image != nil {
		v.ImageBytes = m.Image.Size
		v.ImageKept = m.Image.Kept
	}
	if startErr != nil {
		v.StartError = startErr.Error()
	}
	if v.Sections == nil {
		v.Sections = map[string]int{}
	}
	if refused != nil {
		v.Refused = refused.Reason
	} else if m.Flattened == "" { // only scripts have these, and a component's sections cannot be read like a module's
		v.Packages = adaptedPackages(wasm)
		v.WebAssembly = innerModules(wasm)
	}
	if g.JSON {
		return cli.JSONLine(w, v)
	}
	fmt.Fprintf(w, "digest     %s\nsize       %d bytes\ndialect    %s\n", v.Digest, v.Size, cli.OrDash(v.Dialect))
	fmt.Fprintf(w, "entry      %s\n", cli.Printable(cli.OrDash(v.Entry)))
	if v.Flattened != "" {
		fmt.Fprintf(w, "flattened  from WASI 0.2; %s takes the messages\n", cli.Printable(v.Flattened))
	}
	fmt.Fprintf(w, "imports    %s\nexports    %s\n", cli.Printable(cli.OrDash(strings.Join(byInterface(v.Imports), ", "))), cli.Printable(cli.OrDash(strings.Join(v.Exports, ", "))))
	if len(v.Needs) > 0 {
		fmt.Fprintf(w, "needs      %s, to be allowed under [handlers.JOB]\n", strings.Join(v.Needs, ", "))
	}
	if len(v.MayNeed) > 0 {
		fmt.Fprintf(w, "may need   %s, to be allowed under [handlers.JOB]\n", strings.Join(v.MayNeed, ", "))
	}
	if len(v.Granted) > 0 {
		fmt.Fprintf(w, "granted    %s\n", cli.Printable(strings.Join(v.Granted, ", ")))
	}
	fmt.Fprintf(w, "memory     %d KiB at the start", v.MinMemory>>10)
	if v.MaxMemory > 0 {
		fmt.Fprintf(w, ", at most %d KiB by its own limit", v.MaxMemory>>10)
	}
	fmt.Fprintln(w)
	printSections(w, v.Sections)
	for _, use := range v.WebAssembly {
		fmt.Fprintf(w, "wasm       %s\n", cli.Printable(use.String()))
	}
	for _, use := range v.Packages {
		fmt.Fprintf(w, "package    %s\n", cli.Printable(use.String()))
	}
	if v.Warning != "" {
		fmt.Fprintf(w, "warning    %s\n", cli.Printable(v.Warning))
	}
	if v.Refused != "" {
		_, err := fmt.Fprintf(w, "refused    %s\n", cli.Printable(v.Refused))
		return err
	}
	how := "by counters in its code"
	if !v.Metered {
		how = "by the engine's own, slower check"
	}
	fmt.Fprintf(w, "deadlines  enforced %s\n", how)
	if v.Note != "" {
		fmt.Fprintf(w, "note       %s\n", cli.Printable(v.Note))
	}
	fmt.Fprintf(w, "start      %s\n", cli.Printable(v.start()))
	if v.ImageBytes > 0 {
		fmt.Fprintf(w, "image      %d KiB of memory after the start, %d KiB of it not blank\n", v.ImageBytes>>10, v.ImageKept>>10)
	}
	if v.Warm != nil {
		fmt.Fprintf(w, "warm       %s\n", v.Warm)
	}
	_, err := fmt.Fprintf(w, "instances  %s: %s\n", cli.OrDash(v.Instances), cli.Printable(cli.OrDash(v.InstancesWhy)))
	return err
}

// printSections prints a line for each custom section. Sections with a common prefix, such as py.json and py.logging, share
// one line.
func printSections(w io.Writer, sections map[string]int) {
	const many = 10
	count := map[string]int{}
	size := map[string]int{}
	group := func(name string) string { return name[:strings.Index(name, ".")+1] }
	for name, n := range sections {
		count[group(name)]++
		size[group(name)] += n
	}
	for _, name := range slices.Sorted(maps.Keys(sections)) {
		g := group(name)
		switch {
		case g == "" || count[g] < many:
			fmt.Fprintf(w, "section    %s, %d bytes\n", cli.Printable(name), sections[name])
		case size[g] > 0:
			fmt.Fprintf(w, "sections   %s*, %d sections, %d bytes\n", cli.Printable(g), count[g], size[g])
			size[g] = 0
		}
	}
}

// start describes how the module started.
func (v Inspection) start() string {
	if v.StartError != "" {
		return "fails: " + v.StartError
	}
	if v.Instances == string(engine.Worker) {
		return "not tried, because it may need its servers; use guesthand check"
	}
	var did []string
	if v.StartRandom {
		did = append(did, "reads random numbers")
	}
	if v.StartClock {
		did = append(did, "reads the clock")
	}
	text := fmt.Sprintf("takes %.3f ms", v.StartMS)
	if len(did) > 0 {
		text += ", " + strings.Join(did, ", ")
	}
	return text
}

// adaptedPackages returns the changes that the module's build has made to packages. If that section is unreadable, it only
// prints a note, because a host does not read the section.
func adaptedPackages(wasm []byte) []adapted.Use {
	uses, err := adapted.UsesOf(wasm)
	if err != nil {
		fmt.Fprintln(os.Stderr, "note: the packages are not shown:", cli.Printable(err.Error()))
	}
	return uses
}

// innerModules returns the WebAssembly modules inside a script. If their index is unreadable, it only prints a note.
func innerModules(wasm []byte) []scriptwasm.Use {
	uses, err := scriptwasm.UsesOf(wasm)
	if err != nil {
		fmt.Fprintln(os.Stderr, "note: the script's WebAssembly is not shown:", cli.Printable(err.Error()))
	}
	return uses
}

// needs returns the keys that a module needs in its table [handlers.JOB].
func needs(imports []string, wasm []byte) []string {
	script, _ := guest.ScriptOf(wasm)
	return engine.Needs(imports, wasm, script)
}

// granted returns what the configuration grants to the job that has the module's name. An invalid configuration does not
// fail the command, because inspect is about the module.
func granted(g *cli.Globals, module string) []string {
	c, err := g.LoadIfThere()
	if c == nil && err == nil {
		return nil
	}
	var sidecar *config.Sidecar
	if err == nil {
		sidecar, err = sidecarOf(c, module)
	}
	if err == nil {
		if r, err := c.Resolve(strings.TrimSuffix(filepath.Base(module), ".wasm"), sidecar); err == nil {
			return host.Grants(r.Handler)
		}
	}
	fmt.Fprintln(os.Stderr, "note: the grants are not shown, because the configuration has an error; guesthand check names it")
	return nil
}

func orNone(s []string) []string {
	if s == nil {
		return []string{}
	}
	return s
}
