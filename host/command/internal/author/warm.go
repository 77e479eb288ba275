package author

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/records"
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

// maskedSamples are runs for a warm image, and the fields that were masked in them.
type maskedSamples struct {
	samples []engine.Sample
	fields  []string
}

func (all *maskedSamples) add(s engine.Sample, m masks, h config.Handler) {
	var masked []string
	s.Record, masked = m.apply(s.Record, h)
	all.samples = append(all.samples, s)
	all.fields = union(all.fields, masked)
}

// sampler keeps the runs of a test from which a warm image can be made.
type sampler struct {
	m     *localModule
	flags testFlags
	kept  maskedSamples
	// lenient has the same runs with the values that the samples' own files have. A handler may need those, such as a made-up key.
	lenient maskedSamples
	keep    []string // the fields that the author has allowed
	inFiles []string // the other fields of the files that look like secrets
	leftOut []string // for each successful sample that cannot be used, the reason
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
	case len(s.kept.samples) == engine.MaxSamples:
		s.leftOut = append(s.leftOut, fmt.Sprintf("%s: a module can have %d samples", name, engine.MaxSamples))
	default:
		h, run := s.m.handler, engine.Sample{Name: name, Record: *record, Took: r.Duration}
		s.kept.add(run, masks{s.flags.redact, keep}, h)
		if len(inFiles) > 0 { // no release has stored an answer's password or token, so no handler needs them
			run.Record = records.ForSample(*record, h, s.flags.redact)
		}
		s.lenient.add(run, masks{s.flags.redact, union(keep, inFiles)}, h)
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
	if len(s.kept.samples) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, costTime, fmt.Errorf("it was not ready in %s; --warm waits for start_timeout", costTime))
	defer cancel()
	info, err := s.m.TrySamples(ctx, s.lenient.samples, false)
	w := warmStatsOf(&info)
	switch {
	case err != nil:
	case w.Refused != "":
		fmt.Fprintf(out, "cost  %s\n", w)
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
	info, err := s.check(ctx)
	if err != nil && len(s.inFiles) > 0 {
		s.kept = s.lenient
		if info, err = s.check(ctx); err == nil {
			warnOfSecrets(samplesBeside(file), s.inFiles, "the samples give no warm image without the values in their files, so the module has them too")
		}
	}
	noteMasked(s.kept.fields)
	if err != nil {
		return cli.Fail(cli.ExitNotFine, file+" is unchanged; see docs/handlers/instances.md#warm-images", fmt.Errorf("no warm image: %w", err))
	}
	if wasm, err = engine.WithSamples(wasm, s.kept.samples); err != nil {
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

func (s *sampler) check(ctx context.Context) (info engine.WarmInfo, err error) {
	switch {
	case s.m.handler.Record != nil:
		return info, errors.New("the runs of a handler with record must repeat on other versions, which may be cold")
	case len(s.kept.samples) == 0:
		return info, errors.New("it takes two samples that succeed and have different payloads")
	}
	if info, err = s.m.TrySamples(ctx, s.kept.samples, true); err == nil && info.Refused != "" {
		err = errors.New(cli.Printable(info.Refused))
	}
	return info, err
}
