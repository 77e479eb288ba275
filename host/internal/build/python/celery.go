package python

import (
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// oldestCelery is the first version that runs on the interpreter's Python. Older ones get the stand-in.
var oldestCelery = []int{5, 3}

// isCeleryExtra reports whether a module's import counts only if the application has it too. Celery's command line and its
// parts for other brokers, pools and stores would bring much of what is installed into the module.
func (b *builder) isCeleryExtra(module, imported string) bool {
	own, other := topLevel(module), topLevel(imported)
	if !b.others["celery"] || !slices.Contains([]string{"celery", "kombu", "billiard"}, own) || other == "redis" {
		return false
	}
	needed := b.distributionOf(other).name
	return isWithin(module, "celery.bin") || !slices.ContainsFunc(b.distributionOf(own).requires, func(r requirement) bool {
		return r.name == needed && !strings.Contains(r.marker, "extra")
	})
}

// hasCelery reports whether an import of celery finds an installed one that can run.
func (b *builder) hasCelery() bool {
	d := b.distributionOf("celery")
	hidden := d.folder != b.dir && len(within(b.dir, "celery.py"))+len(within(b.dir, "celery/*.py")) > 0
	return !hidden && b.hasModule("kombu") && slices.Compare(release(d.version), oldestCelery) >= 0
}

// withOneCelery takes the code for an installed Celery out of the SDK, unless the module has one. The stand-in then gets
// another name, for a handler whose limits are too low for the real one.
func (b *builder) withOneCelery(sdk []guest.PythonModule) []guest.PythonModule {
	if !b.others["celery"] {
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
