package engine

import "github.com/guesthand/guesthand/host/internal/diagnose/health"

// Troubles returns what is wrong with the module's runs although they do not fail.
func (m *Module) Troubles() []health.Trouble {
	all := m.troubles.List()
	if t, ok := m.troubles.Starts.Trouble(m.whyStarts()); ok {
		all = append(all, t)
	}
	return all
}

// whyStarts says why instances start again and again, and what helps.
func (m *Module) whyStarts() string {
	info := m.Info()
	why := "its instances are replaced (the log and the failed runs say why, unless recycle is low)"
	switch {
	case m.lostBecause.Load() != nil:
		why = "its instances are replaced (" + *m.lostBecause.Load() + ")"
	case m.reuse:
	case info.NoImage != "":
		why = "it has no image (" + info.NoImage + ")"
	default:
		why = "its image cannot be used (the log says why)"
	}
	why += "; remove that cause"
	if info.Instances != Worker && m.cfg.Origin == nil && !m.runsOnce() {
		why += `, or set instances = "worker" if messages may share memory`
	}
	return why
}
