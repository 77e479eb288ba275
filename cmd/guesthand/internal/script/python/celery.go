package python

import (
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// oldestCelery is the first version that runs on the interpreter's Python. Older ones get the stand-in.
var oldestCelery = []int{5, 3}

// celeryExtras are its command line, and its parts for other brokers, pools and stores. They would bring every such
// client that is installed into the module.
var celeryExtras = strings.Fields(`
	celery.backends celery.bin celery.concurrency celery.contrib celery.security celery.utils.debug
	kombu.asynchronous kombu.transport`)

// isCeleryExtra reports whether a module's import counts only if the application has it too.
func (b *builder) isCeleryExtra(module, imported string) bool {
	switch {
	case !b.others["celery"] || isWithin(imported, "redis"):
		return false
	case isWithin(imported, "django"):
		return isWithin(module, "celery") || isWithin(module, "kombu")
	}
	return slices.ContainsFunc(celeryExtras, func(extra string) bool { return isWithin(module, extra) })
}

// hasCelery reports whether an import of celery finds an installed one that can run.
func (b *builder) hasCelery() bool {
	d := b.distributionOf("celery")
	hidden := d.folder != b.dir && len(within(b.dir, "celery.py"))+len(within(b.dir, "celery/*.py")) > 0
	return !hidden && b.hasModule("kombu") && slices.Compare(release(d.version), oldestCelery) >= 0
}

// withOneCelery takes the stand-in out of the SDK if the module has the installed Celery, or else the code for that.
func (b *builder) withOneCelery(sdk []guest.PythonModule) []guest.PythonModule {
	needless := []string{"_celery.installed", "_patch_celery"}
	if b.others["celery"] {
		needless = []string{"celery"}
	}
	return slices.DeleteFunc(sdk, func(m guest.PythonModule) bool {
		return slices.ContainsFunc(needless, func(name string) bool { return isWithin(m.Name, name) })
	})
}
