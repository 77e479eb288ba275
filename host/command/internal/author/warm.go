package author

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

const warmHelp = "\n\nThe last line has what a message costs, cold and warm. --warm stores the samples that succeed in the module, with\n" +
	"their answers. A host replays them before it takes the image, so messages find templates and caches ready.\n" +
	"It also writes them to m" + samplesExt + ", from which build and deploy take them from then on."

// warmStats describes the samples and the warm image of a module, in the output of inspect and test --warm with --json.
type warmStats struct {
	Samples  int     `json:"samples"`
	ColdMS   float64 `json:"cold_ms"` // the time of a run from the cold image; 0 if it was not measured
	WarmMS   float64 `json:"warm_ms"`
	Premises int     `json:"premises"` // how many answers the host's database must confirm
	Refused  string  `json:"refused"`
}

func warmStatsOf(w *engine.WarmInfo) *warmStats {
	if w == nil {
		return nil
	}
	return &warmStats{w.Samples, cli.Millis(w.Cold), cli.Millis(w.Warm), w.Premises, w.Refused}
}

// cost returns the measured times of a run as text, with a semicolon at the end, or "" if nothing was measured.
func (w *warmStats) cost() string {
	switch {
	case w.WarmMS > 0:
		return fmt.Sprintf("%.2f ms cold, %.2f ms warm; ", w.ColdMS, w.WarmMS)
	case w.ColdMS > 0:
		return fmt.Sprintf("%.2f ms cold; ", w.ColdMS)
	}
	return ""
}

func (w *warmStats) String() string {
	if w.Refused != "" {
		return w.cost() + "no warm image: " + cli.Printable(w.Refused)
	}
	text := fmt.Sprintf("%sthe module has a warm image from %d samples", w.cost(), w.Samples)
	if w.Premises > 0 {
		text += ", where the database has the same major version, types and tables"
	}
	return text
}

// maxNeeded is for how many fields a warm image is tried without that field.
const maxNeeded = 16

// keptRun is a run for a warm image, not masked yet.
type keptRun struct {
	engine.Sample
	keep []string // the fields that the author has allowed
}

// sampler keeps the runs of a test from which a warm image can be made.
type sampler struct {
	m       *localModule
	flags   testFlags
	kept    []keptRun
	keep    []string // the fields that the author has allowed for any run
	inFiles []string // the other fields of the samples' files that look like secrets
	leftOut []string // for each successful sample that cannot be used, the reason
}

// masked returns the runs for a warm image, and the fields that it has masked in them. The fields in needed stay.
func (s *sampler) masked(needed []string) (samples []engine.Sample, fields []string) {
	for _, run := range s.kept {
		if len(needed) > 0 { // no release has stored an answer's password or token, so no handler needs them
			run.Record = records.ForSample(run.Record, s.m.handler, s.flags.redact)
		}
		record, found := masks{s.flags.redact, union(run.keep, needed)}.apply(run.Record, s.m.handler)
		run.Record = record
		samples, fields = append(samples, run.Sample), union(fields, found)
	}
	return samples, fields
}

// neededFields returns those of inFiles without which the samples give no warm image, such as a made-up key. It returns
// nil if they give none with these fields either.
func (s *sampler) neededFields(ctx context.Context) []string {
	works := func(needed []string) bool {
		samples, _ := s.masked(needed)
		_, err := s.check(ctx, samples)
		return err == nil
	}
	needed := s.inFiles
	if len(needed) == 0 || !works(needed) {
		return nil
	}
	for _, field := range s.inFiles[:min(len(s.inFiles), maxNeeded)] {
		fewer := slices.DeleteFunc(slices.Clone(needed), func(name string) bool { return name == field })
		if len(fewer) > 0 && works(fewer) {
			needed = fewer
		}
	}
	return needed
}

// wanted reports whether the test must record its runs, either for --warm or to measure the cost of a message.
func (s *sampler) wanted() bool {
	info := s.m.Info()
	h := s.m.handler
	possible := info.Dialect == engine.Native && info.Instances == engine.Fresh && info.Image != nil && h.Durable == nil && h.Record == nil
	return s.flags.warm || (s.flags.cost && possible && info.Warm == nil)
}

// add keeps a successful run as a sample, if the run's record is complete. record may be nil. keep and inFiles are
// those of this sample.
func (s *sampler) add(name string, record *engine.Record, r engine.Result, keep, inFiles []string) {
	switch {
	case record == nil || r.End.Word() != abi.Success.String():
	case record.Incomplete != "":
		s.leftOut = append(s.leftOut, name+": "+record.Incomplete)
	case len(s.kept) == engine.MaxSamples:
		s.leftOut = append(s.leftOut, fmt.Sprintf("%s: a module can have %d samples", name, engine.MaxSamples))
	default:
		s.kept = append(s.kept, keptRun{engine.Sample{Name: name, Record: *record, Took: r.Duration}, keep})
		s.keep, s.inFiles = union(s.keep, keep), union(s.inFiles, inFiles)
	}
}

// costTime limits the time that a test without --warm spends on measuring the cost of a message.
const costTime = 10 * time.Second

func (s *sampler) printCost(ctx context.Context, out io.Writer) error {
	own := warmStatsOf(s.m.Info().Warm)
	if own != nil {
		fmt.Fprintf(out, "cost  %s\n", own)
	}
	if len(s.kept) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, costTime, fmt.Errorf("it was not ready in %s; --warm waits for start_timeout", costTime))
	defer cancel()
	samples, _ := s.masked(s.inFiles)
	info, err := s.m.TrySamples(ctx, samples, false)
	w := warmStatsOf(&info)
	switch {
	case err != nil:
	case w.Refused != "":
		fmt.Fprintf(out, "cost  %sthat is no failure, but --warm cannot lower it: %s\n", w.cost(), cli.Printable(w.Refused))
	default:
		fmt.Fprintf(out, "cost  %s--warm stores the samples for a warm image\n", w.cost())
	}
	return err
}

// store adds the samples to the module and writes the module's file, if the samples pass the engine's checks.
func (s *sampler) store(ctx context.Context, g *cli.Globals, out io.Writer, file string, wasm []byte) error {
	for _, why := range s.leftOut {
		fmt.Fprintln(os.Stderr, "note: left out", cli.Printable(why))
	}
	samples, masked := s.masked(nil)
	info, err := s.check(ctx, samples)
	if err != nil {
		if needed := s.neededFields(ctx); needed != nil {
			warnOfSecrets(samplesBeside(file), needed, "the samples give no warm image without these values of their files, so the module has them too")
			samples, masked = s.masked(needed)
			info, err = s.check(ctx, samples)
		}
	}
	noteMasked(masked)
	if err != nil {
		return cli.Fail(cli.ExitNotFine, file+" is unchanged; see docs/handlers/instances.md#warm-images", fmt.Errorf("no warm image: %w", err))
	}
	if wasm, err = engine.WithSamples(wasm, samples); err != nil {
		return err
	}
	if wasm, err = withKeep(wasm, s.keep); err != nil {
		return err
	}
	if err := build.ReplaceFile(file, wasm); err != nil {
		return err
	}
	if err := writeSamples(file, wasm); err != nil {
		return err
	}
	written := built{Module: file, Size: len(wasm), Digest: fmt.Sprintf("%x", sha256.Sum256(wasm))}
	if g.JSON {
		// Unlike build, this command always writes "warm".
		return cli.JSONLine(out, struct {
			built
			Warm *warmStats `json:"warm"`
		}{written, warmStatsOf(&info)})
	}
	fmt.Fprintf(out, "cost  %s\n", warmStatsOf(&info))
	return printBuilt(g, out, written)
}

func (s *sampler) check(ctx context.Context, samples []engine.Sample) (info engine.WarmInfo, err error) {
	switch {
	case s.m.handler.Record != nil:
		return info, errors.New("the runs of a handler with record must repeat on other versions, which may be cold")
	case len(s.kept) == 0:
		return info, errors.New("it takes two samples that succeed and have different payloads")
	}
	if info, err = s.m.TrySamples(ctx, samples, true); err == nil && info.Refused != "" {
		err = errors.New(cli.Printable(info.Refused))
	}
	return info, err
}
