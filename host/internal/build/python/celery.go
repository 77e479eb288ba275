package python

import (
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// oldestCelery is the first version of Celery that runs on the interpreter's version of Python. A project with an older
// version gets the SDK's stand-in for Celery.
var oldestCelery = []int{5, 3}

// isCeleryExtra reports whether to ignore an import in one of Celery's own modules, because the import serves only an
// optional feature. Following the imports of Celery's command line and of its code for other brokers, pools and result
// stores would bring many unused packages into the module.
func (g *importGraph) isCeleryExtra(module, imported string) bool {
	own := topLevel(module)
	other := topLevel(imported)
	if !g.installed["celery"] || !slices.Contains([]string{"celery", "kombu", "billiard"}, own) || other == "redis" {
		return false
	}
	needed := g.path.distributionOf(other).name
	return isWithin(module, "celery.bin") || !slices.ContainsFunc(g.path.distributionOf(own).requires, func(r requirement) bool {
		return r.name == needed && !strings.Contains(r.marker, "extra")
	})
}

// hasCelery reports whether the statement import celery finds an installed Celery that can run in a handler.
func (p *searchPath) hasCelery() bool {
	d := p.distributionOf("celery")
	hidden := d.folder != p.dir && len(glob(p.dir, "celery.py"))+len(glob(p.dir, "celery/*.py")) > 0
	return !hidden && p.hasModule("kombu") && slices.Compare(release(d.version), oldestCelery) >= 0
}

// usesCelery reports whether the project is an application of Celery, as far as the loader has seen.
func (g *importGraph) usesCelery() bool { return g.byName && g.reached["celery"] }

// withOneCelery adjusts the SDK to the Celery that the handler uses. Without an installed Celery, it removes the SDK's
// patches for the real Celery. With an installed Celery, it moves the SDK's stand-in below _celery, where the start can
// still fall back to the stand-in if the handler's limits are too low for the real Celery.
func withOneCelery(sdk []guest.PythonModule, hasInstalled bool) []guest.PythonModule {
	if !hasInstalled {
		return slices.DeleteFunc(sdk, func(m guest.PythonModule) bool {
			return isWithin(m.Name, "_celery.installed") || m.Name == "_patch_celery" || m.Name == "_prepare_celery"
		})
	}
	for i, m := range sdk {
		if isWithin(m.Name, "celery") {
			sdk[i].Name = "_celery." + m.Name
		}
	}
	return sdk
}
