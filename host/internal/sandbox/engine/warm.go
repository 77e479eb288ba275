package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/samples"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// Sample is the record of a successful run that had Input.Sample set. A module with samples gets a warm image.
type Sample struct {
	Name   string
	Record Record // must not contain secrets
	Took   time.Duration
}

// MaxSamples is the largest number of samples that a module can have.
const MaxSamples = samples.Max

// WarmInfo says whether the engine could make a warm image from a module's samples, which are the recorded runs in the module.
type WarmInfo struct {
	Samples int
	// Cold and Warm are the mean times of a sample without its waits, or 0 if they were not measured.
	Cold, Warm time.Duration
	// Premises is how many answers of the samples the handler's database must confirm before messages get the warm image.
	Premises int
	// Refused says why messages get the cold image, or is "".
	Refused string
}

// WithSamples returns a module that has these samples in place of its previous samples. The list may be empty.
func WithSamples(wasm []byte, all []Sample) ([]byte, error) {
	section, err := encodeSamples(all)
	if err != nil {
		return nil, err
	}
	return rewrite.WithSection(wasm, samples.Section, section)
}

func encodeSamples(all []Sample) ([]byte, error) {
	if len(all) == 0 {
		return nil, nil
	}
	var kept []samples.Sample
	for _, s := range all {
		kept = append(kept, samples.Of(s.Name, (*tape.Record)(&s.Record), s.Took))
	}
	return samples.Encode(kept)
}

// TrySamples reports whether a host would make a warm image from the samples. The module must have started, and must have
// no samples of its own. If vary is true, TrySamples also tries messages that differ from the samples, which takes longer.
func (m *Module) TrySamples(ctx context.Context, all []Sample, vary bool) (WarmInfo, error) {
	section, err := encodeSamples(all)
	if err != nil {
		return WarmInfo{}, err
	}
	idle, open := m.pool.enter()
	if !open {
		return WarmInfo{}, errUnloaded
	}
	defer m.pool.leave(idle, false)
	w, err := runWarmUp(ctx, m, m.images.current(), section)
	defer w.close()
	if err == nil && vary {
		err = w.vary(ctx)
	}
	w.info.Refused = coldReason(m, err)
	return w.info, nil
}

var errSlowSamples = errors.New("the samples take longer than start_timeout; raise it, or use fewer or smaller samples")

// runWarmUp makes and checks a warm image within Config.StartTimeout. The caller must close w, also after an error.
func runWarmUp(ctx context.Context, m *Module, cold *snapshot, section []byte) (w *warmUp, err error) {
	w = &warmUp{m: m, cold: replayer{m: m, snap: cold}, warm: replayer{m: m}, preconditions: map[samples.Question]capability.Premise{}}
	if w.samples, err = samples.Decode(section, secrets.Of(m.cfg.Secrets)); err != nil {
		return w, err
	}
	w.info.Samples = len(w.samples)
	if err := mayBeWarm(m, cold); err != nil {
		return w, err
	}
	deadline := time.Now().Add(m.cfg.StartTimeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	defer func() {
		if p := recover(); p != nil { // a module's author can put any answers into the samples, also ones that no real server gives
			err = fmt.Errorf("host error: %v", p)
		}
	}()
	if err = w.run(ctx); err != nil && !time.Now().Before(deadline) {
		err = errSlowSamples
	}
	w.info.Premises = len(w.preconditions)
	return w, err
}

func mayBeWarm(m *Module, cold *snapshot) error {
	switch info := m.Info(); {
	case m.program.dialect != Native:
		return fmt.Errorf("it needs the native dialect, and the module's is %s", m.program.dialect)
	case info.Instances != Fresh:
		return fmt.Errorf("it is for fresh instances, and the handler has instances = %q", info.Instances)
	case m.cfg.Durable || m.cfg.Origin != nil:
		return errors.New("the runs of a handler with durable or record must repeat on other hosts and versions, which may be cold")
	case cold == nil:
		return errors.New("the module has no image at all: " + info.NoImage)
	}
	return nil
}

// coldReason returns the text for WarmInfo.Refused: the error without secrets, or "" for nil.
func coldReason(m *Module, err error) string {
	const maximum = 1200
	if err == nil {
		return ""
	}
	return drivers.Abridge(m.scrub.Err(err).Error(), maximum)
}

// useSamples is the last step of Module.Start: it gives a module with samples its warm image. Samples that cannot be used
// cost only speed. But a lack of time fails the start, because otherwise the load on a host would decide which memory its
// messages find.
func useSamples(ctx context.Context, m *Module) error {
	section, ok := m.program.sections.bytes(samples.Section)
	if !ok {
		return nil
	}
	w, err := runWarmUp(ctx, m, m.images.current(), section)
	defer w.close()
	if err == nil && tape.Varies(ctx) {
		err = w.vary(ctx)
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errSlowSamples):
		return lateStart(err)
	case err != nil:
		w.info.Refused = coldReason(m, err)
		if !tape.Varies(ctx) { // a build reports it in its own words
			warnOfCold(m, w.info.Refused)
		}
	default:
		w.cold.close()
		m.images.addWarm(w.warm.snap, slices.Collect(maps.Values(w.preconditions)))
		w.warm.snap = nil
	}
	m.report.updateInfo(func(info *ModuleInfo) { info.Warm = new(w.info) })
	return nil
}

func warnOfCold(m *Module, why string) {
	m.report.warn("messages get no warm image, see docs/handlers/instances.md#warm-images", logkey.Reason, why)
}
