package check

import (
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// The first JavaScript runtime cannot have an image of its memory, so a fresh instance of it takes milliseconds. The
// release that built modules with it let their messages share instances. That stays their default.

// oldScriptWarning is the warning of such a module.
const oldScriptWarning = "an earlier guesthand built this JavaScript module, so a fresh instance takes milliseconds, " +
	"and messages share instances by default; rebuild it with `guesthand build`"

// isOldScript reports whether the module is a script with the first JavaScript runtime. Later ones also export
// UnfinishedExport. The Python runtime has the same sections and exports, but it imports http_start.
func (m *Module) isOldScript() bool {
	_, script := m.Sections["guesthand.script"]
	_, named := m.Sections["guesthand.script.name"]
	exports := slices.EqualFunc(m.Outline.Exports, []string{memoryExport, InitializeExport, abi.HandleExport},
		func(ex rewrite.Export, name string) bool { return ex.Name == name })
	return script && named && exports && !slices.ContainsFunc(m.Outline.Imports, func(im rewrite.Import) bool {
		return im.Module == abi.Module && im.Name == "http_start"
	})
}
