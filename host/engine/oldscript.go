package engine

import "slices"

// The first JavaScript runtime cannot have an image of its memory, so a fresh instance of it takes milliseconds. The
// release that built modules with it let their messages share instances. That stays their default.

// oldScriptWarning is the ModuleInfo.Warning of such a module.
const oldScriptWarning = "an earlier guesthand built this JavaScript module, so a fresh instance takes milliseconds, " +
	"and messages share instances by default; rebuild it with `guesthand build`"

// isOldScript reports whether the module is a script with the first JavaScript runtime. Later ones also export
// unfinishedExport. The Python runtime has the same sections and exports, but it imports http_start.
func (l *loadable) isOldScript() bool {
	_, script := l.sections["guesthand.script"]
	_, named := l.sections["guesthand.script.name"]
	return script && named && slices.Equal(l.info.Exports, []string{"memory", initializeExport, "handle"}) &&
		!slices.Contains(l.info.Imports, "guesthand_v1.http_start")
}

// treatAsOldScript sets the default mode of such a module, and the warning. Runs that are recorded or durable have an
// origin, and must not depend on earlier ones.
func (l *loadable) treatAsOldScript(cfg Config) {
	l.info.Warning = oldScriptWarning
	if cfg.Instances == "" && cfg.Origin == nil {
		l.info.Instances = Reuse
		l.info.InstancesWhy = "the default for JavaScript that an earlier guesthand built: messages share the memory"
	}
}
