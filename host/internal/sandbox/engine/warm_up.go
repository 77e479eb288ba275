package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/samples"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// warmUp makes a warm image, which is an image that is taken after the samples have run. All messages will see what the
// samples have left in that image. So warmUp then replays each sample from the cold and from the warm image, and refuses the
// warm image if the two runs differ in anything that can be seen from outside.
type warmUp struct {
	m          *Module
	samples    []samples.Sample
	cold, warm replayer
	clock      time.Time // the guest's wall clock at the beginning of the next replay

	// preconditions check the answers that the warm image has kept from the samples, and so no longer asks for.
	preconditions map[samples.Question]capability.Premise
	info          WarmInfo
}

// warmRuns is the number of runs after which an interpreter has specialized its bytecode. Each sample runs at least twice.
const warmRuns = 8

// settleExport lets a runtime collect its garbage before the image is taken. Otherwise every message might
// have to collect the same garbage.
const settleExport = "guesthand_settle"

// run takes the warm image and checks it. The image is in w.warm afterwards, even if a check has failed.
func (w *warmUp) run(ctx context.Context) error {
	rounds := max(2, warmRuns/len(w.samples))
	w.setClock(rounds)
	var err error
	if w.info.Cold, err = w.measure(ctx, &w.cold, "when it is replayed"); err != nil {
		return err
	}
	if cfg := w.m.cfg; len(cfg.Secrets) > 0 && !cfg.SecretsAtStart {
		return errors.New("the samples would bring the handler's secrets into the image; set secrets_at_start = true to allow that")
	}
	if w.warm.snap, err = w.takeImage(ctx, rounds); err != nil {
		return err
	}
	for _, s := range w.samples {
		if err := w.compare(ctx, &s, "", s.Record(w.clock, w.m.cfg.Timeout)); err != nil {
			return err
		}
		const later = 400*24*time.Hour + time.Hour + time.Minute + time.Second // each part of a date changes
		other := s.Record(w.clock.Add(later), w.m.cfg.Timeout)
		other.ID = "00000000-0000-7000-8000-000000000000"
		other.Queue = "later"
		other.Tally.Failures = 1
		other.MaxAttempts++
		if err := w.compare(ctx, &s, " as another message, 400 days later", other); err != nil {
			return err
		}
	}
	if w.info.Warm, err = w.measure(ctx, &w.warm, "when it is warm"); err == nil && !samples.Differ(w.samples) {
		return errors.New("it takes two samples that succeed and have different payloads")
	}
	return err
}

// setClock sets the guest's clock to the time at which the samples were recorded, so that tokens in them never expire. But
// the last replay must end in the past, so setClock may choose an earlier time. A generator of ordered ids that has seen a
// future time would only count up, without new random numbers, until the real clock has passed that time.
func (w *warmUp) setClock(rounds int) {
	w.clock = time.Now().Round(0).Add(-time.Second)
	for _, s := range w.samples {
		w.clock = w.clock.Add(-2 * time.Duration(rounds) * s.Took)
	}
	if began := w.samples[0].Began; began.Before(w.clock) {
		w.clock = began
	}
}

// measure returns the mean time of the samples. It takes the fastest run of each sample, because the first runs also pay
// for page faults.
func (w *warmUp) measure(ctx context.Context, on *replayer, when string) (time.Duration, error) {
	best := make([]time.Duration, len(w.samples))
	for n := range max(len(best), warmRuns) {
		i := n % len(best)
		r, err := on.replay(ctx, w.samples[i].Record(w.clock, w.m.cfg.Timeout))
		if err != nil {
			return 0, err
		}
		if fault := r.fault(); fault != "" {
			return 0, fmt.Errorf("%s, sample %q %s", when, w.samples[i].Name, fault)
		}
		if best[i] == 0 || r.took < best[i] {
			best[i] = r.took
		}
	}
	var sum time.Duration
	for _, took := range best {
		sum += took
	}
	return sum / time.Duration(len(best)), nil
}

// takeImage replays all samples in one instance without restoring it, and returns that instance's snapshot.
func (w *warmUp) takeImage(ctx context.Context, rounds int) (*snapshot, error) {
	from := *w.cold.snap
	from.random = randomness{} // no reseeding: the snapshot finds Go's generators by the seed that the start has drawn
	from.kept = map[*capability.Kind]capability.Cloner{}
	on := replayer{m: w.m, snap: &from}
	if err := on.open(); err != nil {
		return nil, err
	}
	defer on.close()
	on.inst.watchUnfinished()
	for n := range rounds * len(w.samples) {
		if err := w.advance(ctx, on.inst, &w.samples[n%len(w.samples)]); err != nil {
			return nil, err
		}
	}
	if w.clock.After(time.Now()) {
		return nil, errors.New("the samples sleep much longer than when they were recorded")
	}
	if err := w.collectGarbage(ctx, on.inst); err != nil {
		return nil, err
	}
	for kind, kept := range on.inst.kept {
		if own, ok := (*kept).(capability.Cloner); ok {
			from.kept[kind] = own
		} else if *kept != nil {
			return nil, fmt.Errorf("an image cannot keep what the samples have left of %s", kind.Name)
		}
	}
	s, err := takeSnapshot(on.inst, from.start, from.taken)
	if err != nil {
		return nil, fmt.Errorf("after the samples, %w", err)
	}
	s.kept = from.kept
	s.lastID = from.lastID
	s.lastFD = from.lastFD
	return s, nil
}

// advance replays a sample. It then moves the clock and the ids in the instance's snapshot past the end of that replay.
func (w *warmUp) advance(ctx context.Context, inst *instance, s *samples.Sample) error {
	record := s.Record(w.clock, w.m.cfg.Timeout)
	record.Seed = tape.NewOrigin().Seed
	inst.warming = true
	r, err := replaySample(ctx, inst, record, false)
	switch {
	case err != nil:
		return err
	case r.fault() != "":
		return fmt.Errorf("after other runs in the same memory, sample %q %s", s.Name, r.fault())
	case r.leftover != "":
		return fmt.Errorf("sample %q leaves %s; end that before the handler returns", s.Name, r.leftover)
	case !inst.files.discardChanges():
		return errors.New(w.m.cfg.memoryText())
	}
	next := r.ended.Add(time.Millisecond)
	inst.snapshot.taken.Clock += int64(next.Sub(w.clock))
	inst.snapshot.lastID = inst.lastID
	inst.snapshot.lastFD = inst.files.lastFD
	w.clock = next
	return nil
}

func (w *warmUp) collectGarbage(ctx context.Context, inst *instance) error {
	settle := inst.mod.ExportedFunction(settleExport)
	if settle == nil {
		return nil
	}
	record := new(samples.Sample).Record(w.clock, w.m.cfg.Timeout)
	record.Seed = tape.NewOrigin().Seed
	c := newSampleCall(w.m, &record, new(tape.Rehearsal))
	c.countForStart(ctx)
	defer context.AfterFunc(ctx, func() { c.Stop(abi.Cancelled) })()
	c.run.starting = true // like a start, the guest may make no calls now
	c.run.function = settle
	c.run.files = &inst.files
	c.run.recording.enter(&inst.snapshot.taken)
	_, err := settle.Call(c.guestContext())
	stopped := c.finish()
	if err != nil {
		return errors.New(settleExport + ": " + c.run.ending.ofFailure(inst, err, stopped).Text)
	}
	return nil
}

// compare replays a record from both images, and returns an error if the runs differ. how says how the record differs from
// its sample, for the error's text.
func (w *warmUp) compare(ctx context.Context, s *samples.Sample, how string, record tape.Record) error {
	twins := func(seed int) (_, _ *samples.Trace, err error) {
		record.Seed = []byte{byte(seed)}
		cold, err := w.cold.replay(ctx, record)
		if err != nil {
			return nil, nil, err
		}
		if cold.unrecordedAside && how != "" { // the warm image may know the true answer from another sample
			return &cold.Trace, &cold.Trace, nil
		}
		warm, err := w.warm.replay(ctx, record)
		if err != nil {
			return nil, nil, err
		}
		for question, check := range cold.Asides {
			if _, again := warm.Asides[question]; !again && check != nil {
				w.preconditions[question] = check
			}
		}
		return &cold.Trace, &warm.Trace, nil
	}
	difference, err := samples.Compare(twins)
	if difference != "" && !w.cold.locates { // that takes time for each draw, so only a handler that needs it pays
		w.cold.locates, w.warm.locates = true, true
		difference, err = samples.Compare(twins)
	}
	if difference != "" {
		return fmt.Errorf("the handler keeps something from earlier messages: for sample %q%s, a warm run %s", s.Name, how, difference)
	}
	return err
}

// vary compares the cold and the warm run of messages that differ slightly from the samples.
func (w *warmUp) vary(ctx context.Context) error {
	isPrecondition := func(c *capability.Call) bool {
		for q := range w.preconditions {
			if q.Name == c.Name && q.Target == c.Target {
				return true
			}
		}
		return false
	}
	for _, v := range samples.Vary(w.samples, isPrecondition) {
		if err := w.compare(ctx, &v.Sample, " "+v.Change, v.Record(w.clock, w.m.cfg.Timeout)); err != nil {
			return err
		}
	}
	return nil
}

// close closes the instances. It also frees the warm image, unless the module has taken that image over.
func (w *warmUp) close() {
	w.cold.close()
	w.warm.close()
	if w.warm.snap != nil {
		w.warm.snap.image.Free()
	}
}
