package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/engine/internal/samples"
	"github.com/guesthand/guesthand/host/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
	"github.com/guesthand/guesthand/host/logkey"
)

// Sample is a run with Input.Sample that has succeeded. A module with samples gets a warm image.
type Sample struct {
	Name   string
	Record Record // without secrets
	Took   time.Duration
}

// MaxSamples is the most that a module can have.
const MaxSamples = samples.Max

// WarmInfo describes what has become of a module's samples.
type WarmInfo struct {
	Samples int
	// Cold and Warm are the mean times of a sample without its waits, or 0 if they were not measured.
	Cold, Warm time.Duration
	// Premises is how many answers of the samples the handler's database must confirm before messages run warm.
	Premises int
	// Refused says why messages get the cold image, or is "".
	Refused string
}

// WithSamples returns a module that has these samples in place of its own. There may be none.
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

// TrySamples returns what a host would make of samples. The module must have started, and have none of its own. If vary is
// true, it also tries messages that differ from them, which takes longer.
func (m *Module) TrySamples(ctx context.Context, all []Sample, vary bool) (WarmInfo, error) {
	section, err := encodeSamples(all)
	if err != nil {
		return WarmInfo{}, err
	}
	idle, cold, open := m.enter()
	if !open {
		return WarmInfo{}, errGone
	}
	defer m.leave(idle, false)
	w, err := m.warmUp(ctx, cold, section)
	defer w.close()
	if err == nil && vary {
		err = w.vary(ctx)
	}
	w.info.Refused = m.reasonOf(err)
	return w.info, nil
}

var errSlowSamples = errors.New("the samples take longer than start_timeout; raise it, or use fewer or smaller samples")

// warmUp makes and checks a warm image within Config.StartTimeout. The caller must close w, also after an error.
func (m *Module) warmUp(ctx context.Context, cold *snapshot, section []byte) (w *warming, err error) {
	w = &warming{m: m, cold: stage{m: m, snap: cold}, warm: stage{m: m}, premises: map[samples.Question]capability.Premise{}}
	if w.samples, err = samples.Decode(section, secrets.Of(m.cfg.Secrets)); err != nil {
		return w, err
	}
	w.info.Samples = len(w.samples)
	if err := m.mayBeWarm(cold); err != nil {
		return w, err
	}
	deadline := time.Now().Add(m.cfg.StartTimeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	defer func() {
		if p := recover(); p != nil { // as in Run; the answers of a section are not those of a real server
			err = fmt.Errorf("host error: %v", p)
		}
	}()
	if err = w.run(ctx); err != nil && !time.Now().Before(deadline) {
		err = errSlowSamples
	}
	w.info.Premises = len(w.premises)
	return w, err
}

func (m *Module) mayBeWarm(cold *snapshot) error {
	switch info := m.Info(); {
	case m.dialect != Native:
		return fmt.Errorf("it needs the native dialect, and the module's is %s", m.dialect)
	case info.Instances != Fresh:
		return fmt.Errorf("it is for fresh instances, and the handler has instances = %q", info.Instances)
	case m.cfg.Durable || m.cfg.Origin != nil:
		return errors.New("the runs of a handler with durable or record must repeat on other hosts and versions, which may be cold")
	case cold == nil:
		return errors.New("the module has no image at all: " + info.NoImage)
	}
	return nil
}

// reasonOf returns an error as text without secrets, or "" for nil.
func (m *Module) reasonOf(err error) string {
	const most = 600
	if err == nil {
		return ""
	}
	return drivers.Abridge(m.scrub.Err(err).Error(), most)
}

// useSamples ends Start. Samples that cannot be used cost only speed. But a lack of time fails the start, because otherwise
// the load of a host would decide which memory its messages find.
func (m *Module) useSamples(ctx context.Context) error {
	section, ok := m.sections[samples.Section]
	if !ok {
		return nil
	}
	w, err := m.warmUp(ctx, m.snap, section)
	defer w.close()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errSlowSamples):
		return lateStart(err)
	case err != nil:
		w.info.Refused = m.reasonOf(err)
		m.warnOfCold(w.info.Refused)
	default:
		w.cold.close()
		m.adoptWarm(w.warm.snap, slices.Collect(maps.Values(w.premises)))
		w.warm.snap = nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.info.Warm = new(w.info)
	return nil
}

func (m *Module) warnOfCold(why string) {
	m.engine.logger.Warn("messages get no warm image, see docs/warm.md", logkey.Job, m.cfg.Job, logkey.Reason, why)
}
