package samples

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"
)

// This file names the calls of a script as its interpreter names them for the draws of a start, so that shares and
// random_at_start mean the same in both.

// standardDrawers are the modules of Python's library that draw for their callers.
var standardDrawers = []string{"/random.py", "/secrets.py", "/tempfile.py", "/uuid.py"}

// Bounds of a site, whose texts a guest chooses.
const maxFrames, maxPlace = 64, 160

func siteOf(stack []profile.Frame) (site draws.Site) {
	for _, f := range stack {
		if len(site) < maxFrames && !strings.HasPrefix(f.File, "<") && !slices.Contains(standardDrawers, f.File) {
			place := fmt.Sprintf("%s:%d", drivers.Abridge(shortFile(f), maxPlace), f.Line)
			site = append(site, draws.Frame{Package: drivers.Abridge(f.Package, maxPlace), Place: place})
		}
	}
	return site
}

// shortFile returns the path of a file from the folder of the packages.
func shortFile(f profile.Frame) string {
	const npm = "node_modules/"
	if at := strings.LastIndex(f.File, npm); at >= 0 {
		return f.File[at+len(npm):]
	}
	return strings.TrimPrefix(f.File, "/")
}

// shareName returns the text of which an entry of shares is a prefix.
func shareName(f profile.Frame) string {
	module, isPython := strings.CutSuffix(shortFile(f), ".py")
	if !isPython {
		return fmt.Sprintf("%s:%d", module, f.Line)
	}
	return strings.ReplaceAll(strings.TrimSuffix(module, "/__init__"), "/", ".") + ":" + f.Function
}

// isTopLevel reports whether a call runs a file's top level. A bundle names such a function after its file.
func isTopLevel(f profile.Frame) bool {
	return f.Function == "<module>" || slices.Contains([]string{".js", ".cjs", ".mjs", ".ts"}, path.Ext(f.Function))
}

// upToOwn leaves out the callers of the innermost line of the author.
func upToOwn(site draws.Site) draws.Site {
	if own := slices.IndexFunc(site, func(f draws.Frame) bool { return f.Package == "" }); own >= 0 {
		return site[:own+1]
	}
	return site
}

// madeBy names the author's line that has led to a call, and the package that this line uses. The innermost package would
// be the same HTTP client for all.
func madeBy(stack []profile.Frame) string {
	site := upToOwn(siteOf(stack))
	if len(site) == 0 {
		return ""
	}
	return ", made by " + site[max(0, len(site)-2):].String()
}
