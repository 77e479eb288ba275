package python

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

// The start has listed the methods of urllib's handlers, but a message may still add some.
func TestOpenerFindsLaterMethods(t *testing.T) {
	w := newWorkshop(t)
	m := w.Start(w.Write("h.py", `import urllib.request as r

def handle(message):
    r.FileHandler.late_open = lambda *_: "class"
    own = r.HTTPHandler()
    own.mine_open = lambda _: "instance"
    opener = r.build_opener(own)
    return " ".join([r.dir.__name__, opener.open("late://a"), opener.open("mine://a"), opener.open("data:,plain").read().decode()])
`), "")
	w.Expect(m, buildtest.Message(""), "success names class instance plain")
}
