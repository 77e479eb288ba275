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

// withOneCelery adjusts the SDK to the Celery that the handler uses: it removes either the patches for an installed Celery, or
// the stand-in.
func withOneCelery(sdk []guest.PythonModule, hasInstalled bool) []guest.PythonModule {
	return slices.DeleteFunc(sdk, func(m guest.PythonModule) bool {
		if hasInstalled {
			return isWithin(m.Name, "celery")
		}
		return isWithin(m.Name, "_celery.installed") || m.Name == "_patch_celery" || m.Name == "_prepare_celery"
	})
}
