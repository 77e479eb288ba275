package engine

import "github.com/guesthand/guesthand/host/engine/internal/profile"

type (
	// ProfileSample is a time that a guest has spent in the same calls.
	ProfileSample = profile.Sample
	// ProfileFrame is one of those calls.
	ProfileFrame = profile.Frame
)

// Profiler returns a function that calls work, and add for each sample of the module meanwhile. The engine must have
// Options.Profile, and nothing else may run in it.
func (m *Module) Profiler(add func(ProfileSample)) func(work func()) {
	guest := &profile.Guest{Outline: &m.outline, Names: m.sections["name"], Shift: m.code.Shift}
	return func(work func()) { m.engine.sampler.Record(guest, add, work) }
}
